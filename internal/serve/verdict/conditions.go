package verdict

import (
	"cmp"
	"slices"

	"github.com/raftlock/raftlock/client"
)

// memberConditions are empty for a fixed member, which sends none.
func memberConditions(m *client.MemberStatus) client.Conditions {
	return *cmp.Or(m.Conditions, &client.Conditions{})
}

// HealthConditions is likewise for an instance's health.
func HealthConditions(h *client.HealthStatus) client.Conditions {
	return *cmp.Or(h.Conditions, &client.Conditions{})
}

func (v *Verdict) judgeArbiter(a *account) {
	own := HealthConditions(a.health)
	v.MandateLeft, v.TakeoverIn = own.MandateLeft, own.TakeoverIn
	deniesPair := func(m *client.MemberStatus) bool { return Votes(m) && !memberConditions(m).Paired }
	isHealthyPair := v.Voters == 2 && v.IsWell() && !slices.ContainsFunc(a.members, deniesPair)
	if isHealthyPair && v.MandateLeft > 0 {
		v.Paired, v.FailureTolerance = true, 1
	}
}
