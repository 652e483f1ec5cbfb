package overview

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/verdict"
)

// arbiterOutage is what the members say about their arbiter. Each of them repeats the cause in several places.
type arbiterOutage struct {
	failing     []string
	cause       string        // as the first of them tells it
	mandateLeft time.Duration // the longest of a voter
	// A voter is spared if it can use the arbiter, and silent if it does not answer.
	spared, silent, voters int
}

// outageOf returns nil if all members can use their arbiter, or have none.
func outageOf(v *verdict.Verdict) *arbiterOutage {
	if !v.ArbiterFails {
		return nil
	}
	o := new(arbiterOutage)
	for _, m := range v.Members {
		var c client.Conditions
		if m.Conditions != nil {
			c = *m.Conditions
		}
		if c.ArbiterFailure != "" {
			o.failing = append(o.failing, m.Name)
		}
		o.cause = cmp.Or(o.cause, c.ArbiterFailure)
		if !verdict.Votes(m) {
			continue
		}
		o.voters++
		o.mandateLeft = max(o.mandateLeft, c.MandateLeft)
		if !m.Answers {
			o.silent++
		} else if c.ArbiterFailure == "" {
			o.spared++
		}
	}
	return o
}

// strikes reports whether a member cannot use the arbiter. o may be nil.
func (o *arbiterOutage) strikes(member string) bool {
	return o != nil && slices.Contains(o.failing, member)
}

// explains reports whether a problem follows from the outage. o may be nil.
func (o *arbiterOutage) explains(p verdict.Problem) bool {
	isSymptom := p.Kind == verdict.ArbiterFailure || p.Kind == verdict.CannotServe || p.Kind == verdict.NoLeader
	return isSymptom && o.strikes(p.Member)
}

// isTotal reports whether no voter can use the arbiter, or may still do so unseen. o may be nil.
func (o *arbiterOutage) isTotal() bool { return o != nil && o.voters > 0 && o.spared+o.silent == 0 }

func (o *arbiterOutage) finding(level Level) Finding {
	f := warning("%s cannot use the arbiter: %s", strings.Join(o.failing, ", "), o.cause)
	outlook := "Locks have stopped here, and return by themselves when the arbiter is back."
	switch {
	case o.spared > 0:
		outlook = "Locks go on while another voter can use it."
	case o.mandateLeft > 0:
		outlook = "All locks stop in " + Span(o.mandateLeft.Seconds()) + ", unless the arbiter is back by then."
	case o.isTotal():
		outlook = "All locks have stopped, and return by themselves when the arbiter is back."
	}
	f.Level, f.Text = level, strings.TrimSuffix(f.Text, ".")+". "+outlook
	f.Advice = []string{"Check the database or other store that keeps the arbiter's record. A restart of instances helps only if their settings are wrong. " +
		"This warning ends when every member can use the arbiter again."}
	return f
}
