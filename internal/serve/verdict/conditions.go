package verdict

import (
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
)

// memberConditions are those that a member has sent, or else those in the texts of an older build.
func memberConditions(m *client.MemberStatus) client.Conditions {
	if m.Conditions != nil {
		return *m.Conditions
	}
	return client.Conditions(statustext.Parse(append(slices.Clip(m.Warnings), m.Problem)...))
}

// HealthConditions is likewise for an instance's health.
func HealthConditions(h *client.HealthStatus) client.Conditions {
	if h.Conditions != nil {
		return *h.Conditions
	}
	return client.Conditions(statustext.Parse(h.Message))
}

func (v *Verdict) judgeArbiter(a *account) {
	v.MandateLeft = HealthConditions(a.health).MandateLeft
	deniesPair := func(m *client.MemberStatus) bool { return votes(m) && !memberConditions(m).Paired }
	isHealthyPair := v.Voters == 2 && v.IsWell() && !slices.ContainsFunc(a.members, deniesPair)
	if isHealthyPair && v.MandateLeft > 0 {
		v.Paired, v.FailureTolerance = true, 1
	}
}
