package instance

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// seatedFor is how long a new voter still counts as joining. A status can have reports of that age.
const seatedFor = 1500 * time.Millisecond

// arbiterSearch is how long a new instance may need to find its cluster through the arbiter, or to found one.
// A bootstrap takes three renewal intervals, and the other instances then need up to two more to get the secret.
const arbiterSearch = 20 * time.Second

// transitions is what the leaders' views have told about instances that come and go. It lets a status
// tell a planned change from a failure. Its maps never change, so copies may share them.
type transitions struct {
	// By name: when an instance was first listed, when it got its vote or came back, and when it last said that it closes.
	listed, seated, closing map[string]time.Time
	// heard is when an instance was last listed. After an outage, that dates its loss.
	heard map[string]time.Time
	// about is the instance that the leader's plans have been about since that time.
	about string
	since time.Time
}

// after adds a view, which follows last.
func (t transitions) after(last, v *protocol.View, now time.Time) transitions {
	next := transitions{listed: map[string]time.Time{}, seated: newerThan(t.seated, now.Add(-seatedFor)), closing: newerThan(t.closing, now.Add(-2*recent))}
	next.heard = newerThan(t.heard, now.Add(-time.Hour))
	for _, r := range v.Instances {
		next.heard[r.Name] = now
		next.listed[r.Name] = cmp.Or(t.listed[r.Name], now)
		if _, hasClosed := next.closing[r.Name]; r.Closing {
			next.closing[r.Name] = now
		} else if hasClosed {
			delete(next.closing, r.Name)
			next.seated[r.Name] = now
		}
	}
	for _, s := range v.Seats {
		if before, _ := last.Seat(s.Name); s.Voter && !before.Voter && last.Seats != nil {
			next.seated[s.Name] = now
		}
	}
	step := shownChange(v)
	beginsOrEnds := (step.Action == autopilot.None) != (shownChange(last).Action == autopilot.None)
	if next.about, next.since = cmp.Or(step.About, step.Name), t.since; next.about != t.about || beginsOrEnds {
		next.since = now
	}
	return next
}

func newerThan(times map[string]time.Time, limit time.Time) map[string]time.Time {
	kept := map[string]time.Time{}
	maps.Copy(kept, times)
	maps.DeleteFunc(kept, func(_ string, at time.Time) bool { return at.Before(limit) })
	return kept
}

// shownChange is the first step of which a leader's notes tell.
func shownChange(v *protocol.View) autopilot.Step { return cmp.Or(awaitedChange(v), v.Next) }

func isWithin(at time.Time, d time.Duration) bool { return !at.IsZero() && time.Since(at) < d }

// transitionOf is Conditions.Transition of another member.
func (k *knowledge) transitionOf(name string) string {
	place, _ := k.view.Seat(name)
	hasVanished := !k.transitions.heard[name].IsZero() && k.transitions.listed[name].IsZero()
	switch {
	case isWithin(k.transitions.closing[name], statustext.PlannedFor):
		return statustext.Leaving
	case hasVanished:
		return ""
	case !place.Voter, isWithin(k.transitions.seated[name], seatedFor): // the leader warns of a newcomer that takes long
		return statustext.Joining
	}
	return ""
}

// markTransitions adds what members cannot say themselves, for example because they have gone.
func (k *knowledge) markTransitions(members []*client.MemberStatus) {
	for _, m := range members {
		if transition := k.transitionOf(m.Name); transition != "" {
			m.Conditions = cmp.Or(m.Conditions, new(client.Conditions))
			m.Conditions.Transition = cmp.Or(m.Conditions.Transition, transition)
		}
	}
}

// clientStatus describes an instance that is no member.
func (k *knowledge) clientStatus(r *census.Report) *client.MemberStatus {
	m := &client.MemberStatus{Name: r.Name, Role: "Client", Answers: true, Problem: reportedProblem(r)}
	if m.Problem != "" && isWithin(k.transitions.listed[r.Name], statustext.PlannedFor) && k.view.Conflict == "" {
		m.Conditions = &client.Conditions{Transition: statustext.Joining}
	}
	return m
}

// plannedChange is Conditions.PlannedChange of a leader.
func (k *knowledge) plannedChange() string {
	step, t := shownChange(&k.view), &k.transitions
	blamesMember := slices.Contains(failureReasons, step.Reason) && k.transitionOf(t.about) == ""
	// The last voter stays for as long as work may drain, which WithDrain can make long.
	servesDrains := k.view.Voters() == 1 && step.Action == autopilot.Wait &&
		slices.ContainsFunc(k.view.Instances, func(r census.Report) bool { return r.Drains })
	if step.Action == autopilot.None || blamesMember || !isWithin(t.since, statustext.PlannedFor) && !servesDrains {
		return ""
	}
	return cmp.Or(t.about, k.Name) // a wait for any free instance is about no other
}

// failureReasons are those of steps that a failure may have caused.
var failureReasons = []autopilot.Reason{autopilot.Dead, autopilot.Silent, autopilot.DiskLost, autopilot.Stalled}

// ownTransition ends if the instance hears no leader: an outage is never planned.
func (in *Instance) ownTransition(k *knowledge) string {
	age := time.Since(in.started)
	isNew := age < seatedFor || !chans.IsClosed(in.ready) && age < statustext.PlannedFor
	search := in.reportTimeout()
	if in.cfg.Arbiter != nil && !k.arbiter.SuspectsOutage() {
		search = in.stretch(arbiterSearch)
	}
	mayFindLeader := in.hasLeader(k) || age < search && k.arbiter.Failure() == nil
	switch {
	case in.Err() != nil: // such as a broken disk
		return ""
	case in.life.Ctx.Err() != nil, k.closing && in.hasLeader(k):
		return statustext.Leaving
	case isNew && mayFindLeader:
		return statustext.Joining
	}
	return ""
}
