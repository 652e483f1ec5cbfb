package mandate

import (
	"errors"
	"slices"

	"github.com/raftlock/raftlock/internal/join/census"
)

// Answer is what a read of the arbiter has brought.
type Answer struct {
	// Record is nil if it is missing, or if Foreign is set.
	Record  *Record
	Foreign *Foreign
	Version string

	// Member is what the instance knows of itself after the read. Fresh is the record that it would create.
	Member Member
	Fresh  Record
}

// Action is what an instance does about an answer.
type Action uint8

// The actions. Each writes at most once.
const (
	// Follow writes nothing, because the instance has a leader.
	Follow Action = iota
	// Wait writes nothing. Step.Why says what the instance waits for.
	Wait
	// Refuse writes nothing, and counts as a failure of the arbiter. Step.Why says why.
	Refuse
	// Renew writes Step.Record, with what the node knows. That gives a mandate if the state renews.
	Renew
	// Replace is Renew in place of a foreign record, once a quorum has confirmed the leader.
	Replace
	// TurnOff writes Step.Record, which is off.
	TurnOff
	// Vacate writes Step.Record, which is a Vacancy.
	Vacate
	// TakeOver replaces Step.Record by its Successor, unless the instance Yields.
	TakeOver
)

// Step is a decision.
type Step struct {
	Action Action
	Record *Record
	Reason TakeoverReason // of TakeOver
	Why    error
	// EndsMandate: the member gives its mandate up first, because a later generation has begun.
	EndsMandate bool
}

// Decide takes an answer in, and returns what to do. s is the situation after the read.
func (m *Machine) Decide(s *Situation, a *Answer) Step {
	m.watch.Saw(a.Version, s.Now, s.LeaderAt, s.Grace)
	m.Observe(s) // the answer may have taken long
	if a.Foreign != nil {
		return m.decideForeign(s, a)
	}
	if next, ours := Renewable(a.Record, a.Member, a.Fresh); ours {
		return m.decideOwn(s, a, &next)
	}
	return m.decideOther(s, a)
}

// decideOwn is for a record of this instance's generation. next is what it may write.
func (m *Machine) decideOwn(s *Situation, a *Answer, next *Record) Step {
	if m.at.State == Elector && m.mayBeReplaced(s) {
		m.at.State = Candidate // unless the missing instance returns, the cluster heals by a takeover
	}
	read := a.Record
	mayGoOnAlone := m.at.alone && read != nil && read.Pair != Pair{}
	restoresDeleted := s.Seat != 0 && read == nil && s.Known != nil
	if (m.at.Renews() || restoresDeleted) && !mayGoOnAlone {
		return Step{Action: Renew, Record: next}
	}
	// An instance that turns the arbiter on must show that it can write, or its rollout must not go on.
	firstContact, turningOff := !s.IsProved, read != nil && !read.Off
	mustWriteOff := next.Off && (firstContact || turningOff)
	if m.at.HasLeader() && mustWriteOff {
		return Step{Action: TurnOff, Record: next}
	}
	return m.followOrTakeOver(s, a, read)
}

// mayBeReplaced reports whether another instance may have taken over, although the record does not show it.
// That needs an outage that has outlasted the mandate, in which a failover has lost the takeover's writes.
// And it needs an instance that has stayed with the old database, so one that this member does not hear.
func (m *Machine) mayBeReplaced(s *Situation) bool {
	if s.MandateLeft > 0 || m.watch.SawWrite {
		return false
	}
	isMissing := func(peer census.Report) bool { return !slices.Contains(s.Heard, peer.ID) && !peer.Closing }
	return !s.HearsAllVoters || m.peersOf == s.Seat && slices.ContainsFunc(m.peers, isMissing)
}

// decideOther is for a record that this instance may not renew: it is missing, or of another generation.
func (m *Machine) decideOther(s *Situation, a *Answer) Step {
	read, isMember := a.Record, s.Seat != 0
	superseded := read != nil && s.Generation != 0 && read.Generation > s.Generation
	// A newcomer would take a missing or closed record at once, while this cluster's leases may still run.
	invitesNewcomer := read == nil || read.Closed.Node != 0 && s.Known.IsAfter(read)
	knowsBetter := !m.at.HasLeader() && s.Known != nil && !s.Known.Off
	switch {
	case isMember && superseded:
		step := m.followOrTakeOver(s, a, read)
		step.EndsMandate = true
		return step
	case isMember && invitesNewcomer && knowsBetter:
		return Step{Action: Vacate, Record: new(Vacancy(read, s.Known))}
	case !isMember && a.Member.LeaderLacksArbiter && read != nil:
		return Step{Action: Refuse, Why: errors.New("the leader has no arbiter, but the record is of a later generation: if no other instances of this cluster run, delete the record")}
	}
	return m.followOrTakeOver(s, a, read)
}

// decideForeign replaces another cluster's record once it is clear that nobody renews it.
func (m *Machine) decideForeign(s *Situation, a *Answer) Step {
	refuse := Step{Action: Refuse, Why: a.Foreign}
	switch {
	case m.at.State == Leader && s.Known != nil && a.Foreign.IsUnattended(m.watch.Unchanged):
		if own, mayRepair := Renewable(nil, a.Member, Record{}); mayRepair {
			return Step{Action: Replace, Record: new(a.Foreign.Replacement(own))}
		}
		return refuse
	case m.at.HasLeader(), s.MayLackArbiter: // a cluster that lacks the arbiter needs no mandates, so a takeover could be a second cluster
		return refuse
	}
	return m.followOrTakeOver(s, a, a.Foreign.AsAbandoned(s.Known, a.Fresh))
}

// followOrTakeOver is for an instance that renews nothing. read is the record that a takeover would replace.
func (m *Machine) followOrTakeOver(s *Situation, a *Answer, read *Record) Step {
	if m.at.HasLeader() {
		return Step{Action: Follow}
	}
	reason, obstacle := MayTakeOver(read, m.contender(s, a, read))
	onlyDelaysItsEnd := s.IsClosing && (s.Seat == 0 || reason == WasClosed)
	switch {
	case obstacle != nil && m.CannotReachCluster(s):
		return Step{Action: Wait, Why: s.Unreached}
	case obstacle != nil:
		return Step{Action: Wait, Why: obstacle}
	case s.IsStarting, onlyDelaysItsEnd:
		return Step{Action: Wait, Why: errors.New("this instance is starting or stopping")}
	}
	return Step{Action: TakeOver, Record: read, Reason: reason}
}

func (m *Machine) contender(s *Situation, a *Answer, read *Record) Contender {
	c := Contender{
		Known: s.Known, Confirmed: s.Confirmed, Unchanged: m.watch.Unchanged, TrustsPair: m.watch.TrustsPair(s.LeaderAt), TrustsClosed: m.watch.TrustsClosed(),
		Interval: s.renewalInterval(), KnowsCluster: s.KnowsCluster,
	}
	if !s.HasJoin {
		// A restart in the same place need not wait, unless the database was away, as it is during a restore.
		restarts := read != nil && read.Writer == s.Address && !m.watch.HasFailed
		c.Defers, c.AwaitsRepair = s.Seat == 0, !restarts && !m.watch.SawWrite
	}
	if m.at.alone && read != nil && read.Generation == s.Generation {
		c.Alone = a.Member.Log
	}
	return c
}
