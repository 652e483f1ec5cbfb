package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
)

// The roles of client.MemberStatus that matter here.
const (
	roleLeader  = "Leader"
	roleLearner = "Learner"
	roleClient  = "Client"
)

// Verdict is the state of a cluster, as its best witness sees it.
type Verdict struct {
	// Leader is "" unless the witness hears one.
	Leader string
	// Members is empty if the witness lists none.
	Members []*client.MemberStatus
	// Voters counts a member that does not answer as one. FailureTolerance is how many more may fail.
	Voters, FailureTolerance int
	TwoClusters              bool
	// MandateLeft is how long the witness may lead without its arbiter. It is 0 without a mandate.
	MandateLeft time.Duration
	// Paired: there are two voters, and the arbiter lets either go on alone.
	Paired bool
	// ArbiterFails: an instance cannot use the arbiter.
	ArbiterFails bool

	Problems []Problem
	// Warnings are the members' other notes, each after its member's name.
	Warnings []string
	// Unknown says why the voters cannot be judged, or is "". That is no fault of the cluster.
	Unknown string
}

// Problem is a reason not to stop a voter now.
type Problem struct {
	Text string
	// Detail is what a member has said about it, or "".
	Detail string
	// Grave: the witness cannot serve locks, or they are not safe.
	Grave bool
}

// IsWell reports whether the cluster is known to have no problem.
func (v *Verdict) IsWell() bool { return len(v.Problems) == 0 && v.Unknown == "" }

// Judge needs at least one witness. It takes several to see two clusters that do not reach each other.
func Judge(witnesses ...Witness) Verdict {
	var all []account
	for _, w := range witnesses {
		all = append(all, accountOf(w))
	}
	best := slices.MaxFunc(all, compareAccounts)
	v := Verdict{Leader: best.leader, Members: best.members}
	if why := secondCluster(all); why != "" {
		v.TwoClusters, v.Problems = true, []Problem{{Text: why, Grave: true}}
	}
	v.judgeLeader(&best)
	serving := 0
	for _, m := range best.members {
		v.judgeMember(m, m.Name == best.self)
		if Votes(m) {
			v.Voters++
		}
		if Votes(m) && m.Answers && m.Problem == "" {
			serving++
		}
	}
	v.FailureTolerance = max(0, serving-(v.Voters/2+1))
	v.judgeArbiter(&best)
	return v
}

func (v *Verdict) add(grave bool, detail, format string, args ...any) {
	v.Problems = append(v.Problems, Problem{fmt.Sprintf(format, args...), detail, grave})
}

func (v *Verdict) judgeLeader(a *account) {
	others := slices.ContainsFunc(a.members, func(m *client.MemberStatus) bool { return m.Answers && m.Name != a.self })
	switch {
	case len(a.members) == 0:
		v.Unknown = fmt.Sprintf("%s lists no members: it has not started, or its policy hides them; its state: %s", a.label, a.health.Message)
		if a.health.Status == client.HealthStatusNotServing {
			v.add(true, a.health.Message, "%s cannot serve", cmp.Or(a.self, a.label))
		}
	case a.named != "" && !slices.ContainsFunc(a.members, Votes): // a non-member that no voter has answered
		v.Leader = a.named
		v.Unknown = fmt.Sprintf("%s hears the leader %s, but lists no voters: give a voter's address", a.label, a.named)
	case a.leader != "":
	case len(a.members) > 1 && !others && a.named == "":
		v.add(true, "", "%s reaches no other member. It is cut off, or the others are down. Ask another member.", a.self)
	default:
		v.add(false, "", "%s has no answer from a leader; its state: %s", a.label, a.health.Message)
	}
}

func (v *Verdict) judgeMember(m *client.MemberStatus, isWitness bool) {
	switch {
	case !m.Answers:
		v.add(false, m.Problem, "%s does not answer", m.Name)
	case m.Problem != "":
		v.add(isWitness, m.Problem, "%s cannot serve", m.Name)
	case m.Role == roleLearner:
		v.add(false, "", "%s is catching up, and has no vote yet", m.Name)
	}
	c := memberConditions(m)
	v.ArbiterFails = v.ArbiterFails || c.ArbiterFailure != ""
	told := []string{c.TwoClusters, c.PendingChange} // secondCluster tells the first
	if c.ArbiterFailure != "" && m.Problem == "" {
		v.add(false, strings.TrimPrefix(c.ArbiterFailure, statustext.ArbiterFails), "%s cannot use the arbiter", m.Name)
		told = append(told, c.ArbiterFailure)
	}
	if c.PendingChange != "" {
		v.add(false, "", "%s: %s", m.Name, c.PendingChange)
	}
	for _, note := range m.Warnings {
		if !slices.Contains(told, note) {
			v.Warnings = append(v.Warnings, m.Name+": "+note)
		}
	}
}

// Votes counts a member that does not answer as a voter.
func Votes(m *client.MemberStatus) bool { return m.Role != roleClient && m.Role != roleLearner }
