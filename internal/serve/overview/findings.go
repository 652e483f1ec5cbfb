package overview

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// Level says how bad a finding is.
type Level string

// The levels. Down means that the member that was asked cannot serve locks, or that there are two clusters.
const (
	OK      Level = "ok"
	Info    Level = "info" // of a finding that needs no action; it is never the state
	Warning Level = "warning"
	Down    Level = "down"
)

// Finding is something that an operator should look at.
type Finding struct {
	Level Level  `json:"level"`
	Text  string `json:"text"`
	// Lock or Job names the row that it is about. The view always has that row.
	Lock string `json:"lock,omitempty"`
	Job  string `json:"job,omitempty"`
	// Advice says what else is known, and what to do next.
	Advice []string `json:"advice,omitempty"`
	// Command is a line for a shell that frees the lock. Risk must be shown with it.
	Command string `json:"command,omitempty"`
	Risk    string `json:"risk,omitempty"`
}

// maxNamed is how many locks get a finding, and how many jobs. That keeps the others in sight.
const maxNamed = 3

// judge makes a view, and says what is wrong in it.
func judge(c Cluster, t Table, h History) View {
	v := View{State: OK, Summary: "Locks work", Findings: []Finding{}, Cluster: c, Table: t, History: h}
	v.nameClients()
	v.Held = max(t.listed, c.Held-t.records) // the two are of different moments, and records come and go
	v.Expired = h.expiries(c.Expired)
	if c.CountsHidden {
		v.Held, v.Expired = 0, 0
	}
	if t.LocksError != "" { // the member's own counts are as old as its table, and include the records
		v.Held, v.Contested, v.Waiters, v.GrantsPerSecond, v.Expired, v.CountsHidden = 0, 0, 0, 0, 0, true
	}
	if c.StatusError != "" {
		level := Down
		if c.RateLimited() {
			level = Warning
		}
		v.add(Finding{Level: level, Text: "The status cannot be read: " + c.StatusError}.advise("If that lasts, ask another instance. This ends when the status can be read again."))
		v.Summary = "The state of the cluster is unknown"
		return v
	}
	outage := outageOf(&c.verdict)
	v.judgeMembers(outage)
	v.judgeLocks(outage)
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return compareBools(a.Level == Info, b.Level == Info) })
	switch {
	case c.verdict.TwoClusters:
		v.Summary = "Two clusters may grant the same locks"
	case outage.isTotal() && outage.mandateLeft == 0:
		v.State, v.Summary = Down, "Locks do not work anywhere: no voter can use the arbiter"
	case c.verdict.IsDownEverywhere():
		v.Summary = c.verdict.Outage()
	case v.State == Down:
		v.Summary = fmt.Sprintf("Locks do not work at %s", c.Member)
	case c.pauseLeft > 0:
		v.tellPause()
	case outage.isTotal():
		v.Summary = "Locks work, but will stop: no voter can use the arbiter"
	case v.State == Warning:
		v.Summary = "Locks work, but something needs attention"
	case c.verdict.Transition != "":
		v.Summary = fmt.Sprintf("%s is %s the cluster", c.Member, c.verdict.Transition)
	}
	return v
}

// tellPause adds the reason unless the members have given it.
func (v *View) tellPause() {
	v.State, v.Summary = Down, "All locks pause for another "+Span(math.Ceil(v.pauseLeft.Seconds()))
	if v.MembersHidden {
		v.add(Finding{Level: Down, Text: v.Member + ": " + failure.PauseNote(v.pauseLeft)}.advise("Locks return by themselves after the pause."))
	}
}

// isChanging reports whether reads may fail for a moment because of a planned change.
func (c *Cluster) isChanging() bool {
	isAsked := func(m Member) bool { return m.Name == c.Member && m.Transition != "" }
	return c.verdict.Transition != "" || c.verdict.HandsOver || slices.ContainsFunc(c.Members, isAsked)
}

func (f Finding) advise(advice string) Finding {
	f.Advice = append(f.Advice, advice)
	return f
}

// escaped keeps a name from reversing the sentence around it.
func (f Finding) escaped() Finding {
	f.Text, f.Advice = quote.DirectionMarks(f.Text), slices.Clone(f.Advice)
	for i, advice := range f.Advice {
		f.Advice[i] = quote.DirectionMarks(advice)
	}
	return f
}

func warning(format string, args ...any) Finding {
	return Finding{Level: Warning, Text: fmt.Sprintf(format, args...)}
}

func (v *View) add(findings ...Finding) {
	for _, f := range findings {
		v.Findings = append(v.Findings, f.escaped())
		if v.State != Down && f.Level != Info {
			v.State = f.Level
		}
	}
}

// explainsFailedReads reports whether a finding about the members already says why reads fail.
func (v *View) explainsFailedReads(outage *arbiterOutage) bool {
	isStoppedByArbiter := outage.strikes(v.Member) && (v.State == Down || outage.mandateLeft == 0)
	isPlanned := v.isChanging() || v.wasChanging
	return isStoppedByArbiter || isPlanned || v.verdict.IsDownEverywhere()
}

// judgeLocks says nothing about the rows of a table that is out of date.
func (v *View) judgeLocks(outage *arbiterOutage) {
	isExplained := v.explainsFailedReads(outage)
	if isExplained && v.History.failure != "" {
		v.History.Notes = []string{"The history cannot be read now."}
	}
	if v.LocksError != "" {
		if v.State != Down && !isExplained {
			v.add(warning("The locks cannot be listed: %s", v.LocksError).advise("If that lasts, ask another instance. This warning ends with the next listing."))
		}
		return
	}
	if failure := v.History.failure; failure != "" && !isExplained {
		v.add(warning("%s", failure).advise("Recent events are missing, and this check misses deadlocks, and stuck locks whose callers give up. " +
			"If that lasts, ask another instance. This warning ends when the history can be read again."))
	}
	for _, d := range v.History.Deadlocks {
		f := warning("%s", d.Text).advise("This warning ends when one of these holders releases its lock or stops waiting.") // the text says what to do
		if i := slices.IndexFunc(v.Locks, func(l Lock) bool { return d.holds(l.Name) }); i >= 0 {
			f.Lock = v.Locks[i].Name
		}
		v.add(f)
	}
	if v.Expired > 0 {
		v.add(warning("%s expired in the last minute without a release.", count(v.Expired, "lock")).
			advise("The recent events name the holders and the reasons: check whether their work was finished. This warning ends a minute after the last expiry."))
	}
	v.add(v.findings...)
}

func count(n int32, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Span shows seconds to a person, such as "4m12s".
func Span(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Truncate(time.Second).String()
}
