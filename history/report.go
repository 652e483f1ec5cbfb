package history

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Rule is a property that every correct history satisfies.
type Rule string

// The rules that [History.Check] verifies. The source of each check documents its exact conditions.
const (
	MutualExclusion Rule = "mutual exclusion"         // grants of a lock do not overlap, except for shares within their limit
	OneToken        Rule = "one token per request id" // a RequestID receives at most one grant
	UniqueTokens    Rule = "unique tokens"            // a token belongs to one grant
	GrowingTokens   Rule = "growing tokens"           // a later grant has a higher token
	NotUnasked      Rule = "no grant unasked"         // no grant is observed before it was requested
	NotEarly        Rule = "no hold lost early"       // a grant lasts as long as it was guaranteed
	NoStaleToken    Rule = "no stale token accepted"  // the token of an ended grant cannot renew or write
	NoStaleRead     Rule = "no stale read"            // a response reflects the state at some point during the call
	Expiry          Rule = "expiry within its bound"  // a grant expires soon after its TTL
	QueueOrder      Rule = "queue order"              // waiters are served by priority, then in order of arrival
	WaitersServed   Rule = "waiters served"           // a lock that is free has no waiters
)

// Rules returns all rules.
func Rules() []Rule {
	return []Rule{MutualExclusion, OneToken, UniqueTokens, GrowingTokens, NotUnasked, NotEarly, NoStaleToken, NoStaleRead, Expiry, QueueOrder, WaitersServed}
}

// A Violation is a pair of operations that together break a rule.
type Violation struct {
	Rule Rule
	// First and Second are indices into History.Ops.
	First, Second int
	// Text is a human-readable explanation.
	Text string
}

// A Report is the result of [History.Check].
type Report struct {
	// Violations lists up to 20 violations per rule, grouped by rule, in the order in which they
	// were found.
	Violations []Violation
	// Broken is the total number of violations of each rule.
	Broken map[Rule]int
	// Compared is the number of comparisons that each rule made. Zero means that the history did
	// not exercise the rule.
	Compared map[Rule]int
}

// Thin reports whether the check is inconclusive: it found no violation, but no lock was granted
// twice, so mutual exclusion was never tested.
func (r *Report) Thin() bool { return len(r.Violations) == 0 && r.Compared[MutualExclusion] == 0 }

// Err returns an error that describes the violations. It returns nil if there are none, even if the
// report is [Report.Thin].
func (r *Report) Err() error {
	if len(r.Violations) == 0 {
		return nil
	}
	var text strings.Builder
	for i, v := range r.Violations {
		if i > 0 {
			text.WriteByte('\n')
		}
		fmt.Fprintf(&text, "%s: %s", v.Rule, v.Text)
	}
	return fmt.Errorf("%w:\n%s", errBroken, text.String())
}

var errBroken = errors.New("history: rules are broken")

// shown is how many violations of a rule a report shows.
const shown = 20

func (r *Report) compared(rule Rule) { r.Compared[rule]++ }

// broken adds a violation. The text has a verb for each operation's number.
func (x *index) broken(rule Rule, first, second int, format string, args ...any) {
	x.report.Broken[rule]++
	if x.report.Broken[rule] > shown {
		return
	}
	text := fmt.Sprintf(format, args...)
	x.report.Violations = append(x.report.Violations, Violation{
		Rule: rule, First: first, Second: second,
		Text: fmt.Sprintf("%s; %s; %s", x.tell(first), x.tell(second), text),
	})
}

// tell is an operation in plain words.
func (x *index) tell(i int) string {
	o := &x.ops[i]
	var b strings.Builder
	fmt.Fprintf(&b, "operation %d", i+1)
	if o.Client != "" {
		fmt.Fprintf(&b, " of %s", o.Client)
	}
	fmt.Fprintf(&b, ", at %v", round(o.From))
	if o.Outcome != Open {
		fmt.Fprintf(&b, " to %v", round(o.To))
	}
	fmt.Fprintf(&b, ": %s", deed(o))
	switch o.Outcome {
	case OK:
	case Refused:
		fmt.Fprintf(&b, " (refused: %s)", o.Code)
	default:
		fmt.Fprintf(&b, " (%s)", o.Outcome)
	}
	return b.String()
}

// deed is what an operation did, or tried.
func deed(o *Op) string {
	who := fmt.Sprintf("%q", o.ClientID)
	if o.RequestID != "" {
		who += fmt.Sprintf("/%q", o.RequestID)
	}
	switch o.Call {
	case Acquire:
		if o.Outcome == OK {
			return fmt.Sprintf("%s acquires lock %q with token %d", who, o.Lock, o.Token)
		}
		return fmt.Sprintf("%s asks for lock %q", who, o.Lock)
	case Renew, Release:
		return fmt.Sprintf("%s %ss lock %q under token %d", who, o.Call, o.Lock, o.Token)
	case Enqueue:
		return fmt.Sprintf("%s joins the queue of lock %q", who, o.Lock)
	case Cancel:
		return fmt.Sprintf("%s leaves the queue of lock %q", who, o.Lock)
	case Write:
		return fmt.Sprintf("a write under token %d of lock %q", o.Token, o.Lock)
	case Look:
	}
	if o.Lock == "" {
		return "a look at many locks"
	}
	return fmt.Sprintf("a look at lock %q", o.Lock)
}

// round makes an instant readable.
func round(d time.Duration) time.Duration {
	if d == never {
		return d
	}
	return d.Round(time.Microsecond)
}
