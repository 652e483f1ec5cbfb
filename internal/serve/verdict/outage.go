package verdict

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
)

// IsDownEverywhere is false for a witness that is merely cut off: it cannot know how the others are.
func (v *Verdict) IsDownEverywhere() bool {
	allAnswer := len(v.Members) > 1 && !slices.ContainsFunc(v.Members, func(m *client.MemberStatus) bool { return !m.Answers })
	isStuckHere := slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Kind == CannotServe && p.Grave && !p.Planned })
	noneServes := !slices.ContainsFunc(v.Members, Serves)
	knowsOfAll := allAnswer || v.TakeoverIn > 0 // a countdown shows that the silent ones have no leader either
	return isStuckHere && noneServes && knowsOfAll
}

// Outage is the headline of a cluster that IsDownEverywhere.
func (v *Verdict) Outage() string {
	if v.TakeoverIn > 0 {
		return "Locks do not work anywhere: an instance " + statustext.TakesOverIn + v.TakeoverIn.Round(time.Second).String()
	}
	return "Locks do not work anywhere: no instance can serve"
}

// RepeatsOutage reports whether the witness's own problem says the same.
func (v *Verdict) RepeatsOutage(p Problem) bool {
	isStuckElsewhere := p.Kind == CannotServe && !p.Grave
	return (p.Kind == NoLeader || isStuckElsewhere) && v.IsDownEverywhere()
}
