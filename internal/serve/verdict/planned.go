package verdict

import (
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
)

// Transition is statustext.Joining or statustext.Leaving while a member does so as planned, or "".
func Transition(m *client.MemberStatus) string { return memberConditions(m).Transition }

// Serves reports whether a member answers, and has no problem.
func Serves(m *client.MemberStatus) bool { return m.Answers && m.Problem == "" }

func isLeaving(m *client.MemberStatus) bool { return Transition(m) == statustext.Leaving }

func hasFailed(m *client.MemberStatus) bool { return !m.Answers && Transition(m) == "" }

// judgePlans also marks the problems that only follow from a planned change.
func (v *Verdict) judgePlans(a *account) {
	onlyLeave := slices.ContainsFunc(a.members, isLeaving) && !slices.ContainsFunc(a.members, hasFailed)
	// An instance that is not yet or no longer a part of the cluster cannot judge the others.
	isOutside := a.health.Status == client.HealthStatusNotServing || a.leader == ""
	if isOutside {
		v.Transition = HealthConditions(a.health).Transition
	}
	isLed := slices.ContainsFunc(a.members, func(m *client.MemberStatus) bool { return m.Name == a.leader && Serves(m) && !isLeaving(m) })
	v.HandsOver = onlyLeave && a.mostVotersAnswer() && !isLed
	for i := range v.Problems {
		p := &v.Problems[i]
		lacksLeader := p.Kind == NoLeader || p.Kind == CannotServe
		isNeverPlanned := p.Kind == SecondCluster || p.Kind == ArbiterFailure
		isSeenFromOutside := v.Transition != "" && !isNeverPlanned
		awaitsSuccessor := v.HandsOver && lacksLeader
		p.Planned = p.Planned || isSeenFromOutside || awaitsSuccessor
	}
}
