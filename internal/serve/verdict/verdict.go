package verdict

import (
	"cmp"
	"fmt"
	"slices"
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
	// TakeoverIn is how long the witness still waits before an instance takes the cluster over, or 0.
	TakeoverIn time.Duration

	// Transition is set if the witness cannot judge the cluster, because it is joining or leaving.
	Transition string
	// HandsOver: there is no leader for a moment, because one leaves as planned.
	HandsOver bool

	Problems []Problem
	// Notes are the members' other warnings.
	Notes []Note
	// Unknown says why the voters cannot be judged, or is "". That is no fault of the cluster.
	Unknown string
}

// Problem is a reason not to stop a voter now.
type Problem struct {
	Kind Kind
	// Member is the one that has it, or "".
	Member string
	Text   string
	// Detail is what a member has said about it, or "".
	Detail string
	// CountsDown: the member only waits for a takeover, so Detail adds nothing to TakeoverIn.
	CountsDown bool
	// Grave: the witness cannot serve locks, or they are not safe.
	Grave bool
	// Planned: it is a part of a rollout or another planned change, and needs no action.
	Planned bool
}

// Note is a member's warning that is no Problem.
type Note struct {
	Kind         Kind
	Member, Text string
	Planned      bool
	// CountsDown: it tells of the member's countdown to a takeover.
	CountsDown bool
}

// Kind says what a Problem or a Note is about.
type Kind int

// The kinds.
const (
	Other Kind = iota
	SecondCluster
	NoLeader
	Silent
	CannotServe
	CatchingUp
	ArbiterFailure
	Changing
	LastChange
	FewVoters
	Takeover
	LongTTLs
)

// noteKinds has the kinds that members give their notes. Any other is Other.
var noteKinds = map[string]Kind{
	statustext.Change: Changing, statustext.LastChange: LastChange, statustext.FewVoters: FewVoters, statustext.Takeover: Takeover, statustext.LongTTLs: LongTTLs,
}

// IsAboutCluster reports whether a member's warning tells of the cluster, and is no fault of that member.
func IsAboutCluster(m *client.MemberStatus, warning string) bool {
	return noteKinds[m.WarningKinds[warning]] != Other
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
		v.TwoClusters, v.Problems = true, []Problem{{Kind: SecondCluster, Text: why, Grave: true}}
	}
	v.judgeLeader(&best)
	serving := 0
	for _, m := range best.members {
		v.judgeMember(m, m.Name == best.self)
		if Votes(m) {
			v.Voters++
		}
		if Votes(m) && Serves(m) {
			serving++
		}
	}
	v.FailureTolerance = max(0, serving-(v.Voters/2+1))
	v.judgeArbiter(&best)
	v.judgePlans(&best)
	return v
}

func (v *Verdict) add(p Problem, format string, args ...any) {
	p.Text = fmt.Sprintf(format, args...)
	v.Problems = append(v.Problems, p)
}

func (v *Verdict) judgeLeader(a *account) {
	others := slices.ContainsFunc(a.members, func(m *client.MemberStatus) bool { return m.Answers && m.Name != a.self })
	switch {
	case len(a.members) == 0:
		v.Unknown = fmt.Sprintf("%s lists no members: it has not started, or its policy hides them; its state: %s", a.label, a.health.Message)
		if a.health.Status == client.HealthStatusNotServing {
			countsDown := HealthConditions(a.health).ProblemKind == statustext.Countdown
			v.add(Problem{Kind: CannotServe, Member: a.self, Detail: a.health.Message, CountsDown: countsDown, Grave: true}, "%s cannot serve", cmp.Or(a.self, a.label))
		}
	case a.named != "" && !slices.ContainsFunc(a.members, Votes): // a non-member that no voter has answered
		v.Leader = a.named
		v.Unknown = fmt.Sprintf("%s hears the leader %s, but lists no voters: give a voter's address", a.label, a.named)
	case a.leader != "":
	case len(a.members) > 1 && !others && a.named == "":
		v.add(Problem{Kind: NoLeader, Member: a.self, Grave: true}, "%s reaches no other member. It is cut off, or the others are down. Ask another member, or restart them if they have died.", a.self)
	default:
		v.add(Problem{Kind: NoLeader, Member: a.self}, "%s has no answer from a leader; its state: %s", a.label, a.health.Message)
	}
}

func (v *Verdict) judgeMember(m *client.MemberStatus, isWitness bool) {
	c := memberConditions(m)
	moves, isPlanned := c.Transition != "", c.PlannedChange != ""
	switch {
	case !m.Answers:
		v.add(Problem{Kind: Silent, Member: m.Name, Detail: m.Problem, Planned: moves}, "%s does not answer", m.Name)
	case m.Problem != "":
		countsDown := c.ProblemKind == statustext.Countdown
		v.add(Problem{Kind: CannotServe, Member: m.Name, Detail: m.Problem, CountsDown: countsDown, Grave: isWitness, Planned: moves && c.ArbiterFailure == ""}, "%s cannot serve", m.Name)
	case m.Role == roleLearner:
		v.add(Problem{Kind: CatchingUp, Member: m.Name, Planned: moves}, "%s is catching up, and has no vote yet", m.Name)
	}
	v.ArbiterFails = v.ArbiterFails || c.ArbiterFailure != ""
	if c.ArbiterFailure != "" && m.Problem == "" {
		v.add(Problem{Kind: ArbiterFailure, Member: m.Name, Detail: c.ArbiterFailure}, "%s cannot use the arbiter", m.Name)
	}
	if c.PendingChange != "" {
		v.add(Problem{Kind: Changing, Member: m.Name, Planned: isPlanned}, "%s: %s", m.Name, c.PendingChange)
	}
	v.addNotes(m, &c)
}

// addNotes leaves out the warnings that repeat a condition. secondCluster tells of two clusters.
func (v *Verdict) addNotes(m *client.MemberStatus, c *client.Conditions) {
	isStarting := c.Transition != "" && m.Problem != ""
	for _, text := range m.Warnings {
		repeatsArbiter := c.ArbiterFailure != "" && m.WarningKinds[text] == statustext.ArbiterFails
		if repeatsArbiter || text == c.TwoClusters || text == c.PendingChange {
			continue
		}
		kind := noteKinds[m.WarningKinds[text]]
		tellsOfPlan := kind == Changing && c.PlannedChange != ""
		isPlanned := tellsOfPlan || isLeaving(m) || isStarting
		v.Notes = append(v.Notes, Note{Kind: kind, Member: m.Name, Text: text, Planned: isPlanned, CountsDown: m.WarningKinds[text] == statustext.Countdown})
	}
}

// Votes counts a member that does not answer as a voter.
func Votes(m *client.MemberStatus) bool { return m.Role != roleClient && m.Role != roleLearner }
