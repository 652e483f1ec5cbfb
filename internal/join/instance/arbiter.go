package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/contacts"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// This file decides when an instance visits its arbiter, and what it does there. record.go reads and
// writes the record, renewal.go renews it, takeover.go begins a generation, and closing.go ends one.
// Package mandate has the rules.

// maxConflicts is how often in a row other writers may come first before that counts as a failure.
const maxConflicts = 8

// arbitration is the goroutine that talks to the arbiter. A slow arbiter delays nothing else.
type arbitration struct {
	*Instance
	watch  mandate.Watch
	ledger mandate.Ledger

	last      position  // at the last visit
	visitedAt time.Time // when that began
	restUntil time.Time // see isDue

	// waitsSince is when it began to wait for a leader, while it could elect one itself or hears no majority.
	waitsSince time.Time
	// leaderlessSince is its first renewal without a leader. A quorum without a leader renews for two
	// grace periods, to elect one. Then it stops, to allow a takeover.
	leaderlessSince time.Time
	// peers are the instances that the cluster had at the last renewal of the seat peersOf. See mayBeReplaced.
	peers   []census.Report
	peersOf *seat
	logged  arbiterLog
}

// position is where an instance stands. It visits the arbiter at once when that changes.
type position struct {
	seat       *seat
	generation int64
	hasLeader  bool
	isLeader   bool
	renews     bool // it is a member of a cluster that has a quorum
	alone      bool // it has waited long enough to go on without the other one of a pair
	closing    bool
	// ttl and names stand for the TTLs that the leader has recorded. A follower's mandate should allow them, too.
	ttl   time.Duration
	names uint64
}

// arbitrate runs until the instance ends. Only an error of the disk ends the instance.
func (in *Instance) arbitrate() {
	a := &arbitration{Instance: in}
	for asked := false; in.life.Ctx.Err() == nil; {
		k := in.currentState()
		at := a.locate(&k)
		if asked || at != a.last || a.isDue(&k) {
			a.last, a.visitedAt = at, time.Now()
			err := a.visit()
			if in.life.Ctx.Err() != nil {
				return
			}
			a.noteOutcome(err)
			a.restUntil = time.Now().Add(min(2*time.Since(a.visitedAt), a.grace()/4))
			pause := in.interval / 5 // the node may ask again at once
			if err != nil {
				pause = a.renewalInterval() / 3
			}
			_ = in.life.Pause(in.life.Ctx, pause)
		}
		a.logChanges()
		select {
		case <-in.arbiterWanted:
			asked = true
		case <-time.After(in.interval):
			asked = false
		case <-in.life.Ctx.Done():
		}
	}
}

func (in *Instance) askArbiter() { chans.Signal(in.arbiterWanted) }

// grace is that of the cluster, once that is known.
func (in *Instance) grace() time.Duration {
	if r := in.currentState().arbiter.known; r != nil {
		return r.Current.Grace
	}
	return in.cfg.ArbiterGrace
}

func (in *Instance) renewalInterval() time.Duration { return mandate.RenewalInterval(in.grace()) }

// locate also keeps the two timers of a member without a leader.
func (a *arbitration) locate(k *knowledge) position {
	at := position{
		seat: k.seat, generation: k.Generation, hasLeader: a.knowsLeader(k), closing: k.closing,
		ttl: k.view.Arbiter.TTL, names: k.view.Arbiter.Names,
	}
	nodeHasLeader, hasQuorum := false, false
	if k.seat != nil && chans.IsClosed(a.unique) {
		view := k.seat.loop.Leader()
		at.isLeader, nodeHasLeader = view.Leads, view.Lead != 0
		hasQuorum = nodeHasLeader || a.hearsMajority(k.seat)
	}
	now := time.Now()

	// A quorum without mandates has no leader, so it must renew without one. But it may be unable to elect one.
	if nodeHasLeader || !hasQuorum {
		a.leaderlessSince = time.Time{}
	}
	electionOverdue := !a.leaderlessSince.IsZero() && now.Sub(a.leaderlessSince) >= 2*a.grace()
	at.renews = hasQuorum && !electionOverdue

	lacksOnlyMandate := hasQuorum && a.mandateLeft(k) == 0
	if at.hasLeader || lacksOnlyMandate || a.waitsSince.IsZero() {
		a.waitsSince = now
	}
	at.alone = now.Sub(a.waitsSince) >= 2*a.reportTimeout()
	return at
}

func (a *arbitration) hearsMajority(s *seat) bool {
	heard, voters := a.countHeardVoters(s)
	return heard > voters/2
}

// countHeardVoters includes this instance. Both are 0 if the node does not answer.
func (a *arbitration) countHeardVoters(s *seat) (heard, voters int) {
	ctx, cancel := context.WithTimeout(a.life.Ctx, a.reportTimeout())
	defer cancel()
	if !s.loop.IsRunning() {
		return 0, 0
	}
	roster, err := loop.Look(ctx, s.loop, (*replica.Replica).KnownMembers)
	if err != nil {
		return 0, 0
	}
	own, others := s.identity().Incarnation, a.contacts()
	for _, m := range roster.Members {
		if m.Voter && (m.Node == own || slices.ContainsFunc(others, func(c contacts.Contact) bool { return c.Node == m.Node })) {
			heard++
		}
	}
	return heard, roster.Voters()
}

// mayBeReplaced reports whether another instance may have taken over, although the record does not show it.
// That needs an outage that has outlasted the mandate, in which a failover has lost the takeover's writes.
// And it needs an instance that has stayed with the old database, so one that this member does not hear.
func (a *arbitration) mayBeReplaced(k *knowledge) bool {
	if a.mandateLeft(k) > 0 || a.watch.SawWrite {
		return false
	}
	if heard, voters := a.countHeardVoters(k.seat); heard < voters {
		return true
	}
	others := a.heardWithin(2 * a.reportTimeout()) // non-members back off while there is no leader
	isMissing := func(peer census.Report) bool {
		heard := peer.ID == k.ID || slices.ContainsFunc(others, func(c contacts.Contact) bool { return c.ID == peer.ID })
		return !heard && !peer.Closing
	}
	return a.peersOf == k.seat && slices.ContainsFunc(a.peers, isMissing)
}

func (a *arbitration) isDue(k *knowledge) bool {
	since := time.Since(a.visitedAt)
	awaitsFirstAnswer := !k.arbiter.proved && a.last.hasLeader
	lacksMandate := k.seat != nil && a.mandateLeft(k) == 0
	switch {
	case k.arbiter.failure != nil, awaitsFirstAnswer:
		return true
	case a.last.renews && time.Now().Before(a.restUntil): // with a slow arbiter, one writer could keep the others out
		return false
	case a.isInAHurry(k):
		return since >= 2*a.interval
	case a.last.isLeader, !a.last.hasLeader, lacksMandate:
		return since >= a.renewalInterval()
	}
	return k.seat != nil && since >= a.grace()/8 // a non-member needs no arbiter while it has a leader
}

// isInAHurry reports whether somebody waits for this instance's next visit. That lasts for seconds.
func (a *arbitration) isInAHurry(k *knowledge) bool {
	r := k.arbiter.known
	if r == nil {
		return false
	}
	if a.last.isLeader {
		pairIsUnmarked := k.view.Voters() == 2 && !r.Off && !r.Pair.IsComplete() // the second voter is not ready before the mark
		needsSuccessors := !a.cfg.hasJoin() && slices.ContainsFunc(k.view.Instances, func(r census.Report) bool { return r.Closing })
		return pairIsUnmarked || needsSuccessors // those come when they have seen a renewal
	}
	awaitsRenewal := k.Confirmed != r.Generation && a.watch.Unchanged < 2*a.renewalInterval()
	return !a.last.hasLeader && awaitsRenewal
}

// visit reads the record, and does what this instance's position calls for.
func (a *arbitration) visit() (err error) {
	for range maxConflicts {
		if err = a.visitOnce(); !errors.Is(err, arbiter.ErrConflict) {
			return err
		}
		_ = a.life.Pause(a.life.Ctx, rand.N(a.interval/4+1))
	}
	return fmt.Errorf("other instances have written the record first, %d times in a row", maxConflicts)
}

func (a *arbitration) visitOnce() error {
	read, version, err := a.loadRecord(a.life.Ctx)
	foreign, isForeign := errors.AsType[*mandate.Foreign](err)
	if err != nil && !isForeign {
		a.watch.Failed(time.Now())
		return err
	}
	k := a.currentState()
	a.watch.Saw(version, time.Now(), k.viewAt, a.grace())
	at := a.locate(&k) // the answer may have taken long
	if isForeign {
		return a.replaceForeign(foreign, version, at, err)
	}
	m := a.member(&k)
	if next, ours := mandate.Renewable(read, m, a.freshRecord(k.Cluster)); ours {
		return a.visitOwn(&k, at, read, version, &next)
	}
	return a.visitOther(&k, at, read, version, &m)
}

// visitOwn is for a record of this instance's generation. next is what it may write.
func (a *arbitration) visitOwn(k *knowledge, at position, read *mandate.Record, version string, next *mandate.Record) error {
	if at.renews && !at.hasLeader && a.mayBeReplaced(k) {
		at.renews = false // unless the missing instance returns, the cluster heals by a takeover
	}
	mayGoOnAlone := at.alone && read != nil && read.Pair != mandate.Pair{}
	restoresDeleted := k.seat != nil && read == nil && k.arbiter.known != nil
	if (at.renews || restoresDeleted) && !mayGoOnAlone {
		return a.renew(k.seat, version, next, at)
	}
	// An instance that turns the arbiter on must show that it can write, or its rollout must not go on.
	firstContact, turningOff := !k.arbiter.proved, read != nil && !read.Off
	mustWriteOff := next.Off && (firstContact || turningOff)
	if at.hasLeader && mustWriteOff {
		return a.swap(a.life.Ctx, version, next)
	}
	return a.followOrTakeOver(at, read, version)
}

// visitOther is for a record that this instance may not renew: it is missing, or of another generation.
func (a *arbitration) visitOther(k *knowledge, at position, read *mandate.Record, version string, m *mandate.Member) error {
	isMember := k.seat != nil
	superseded := read != nil && k.Generation != 0 && read.Generation > k.Generation
	// A newcomer would take a missing or closed record at once, while this cluster's leases may still run.
	invitesNewcomer := read == nil || read.Closed.Node != 0 && m.Known.IsAfter(read)
	knowsBetter := !at.hasLeader && m.Known != nil && !m.Known.Off
	switch {
	case isMember && superseded:
		a.setMandate(k.seat, clock.Mark{}, replica.Mandate{})
	case isMember && invitesNewcomer && knowsBetter:
		return a.write(a.life.Ctx, version, new(mandate.Vacancy(read, m.Known)))
	case !isMember && m.LeaderLacksArbiter && read != nil:
		return errors.New("the leader has no arbiter, but the record is of a later generation: if no other instances of this cluster run, delete the record")
	}
	return a.followOrTakeOver(at, read, version)
}

func (a *arbitration) followOrTakeOver(at position, read *mandate.Record, version string) error {
	if at.hasLeader {
		a.update(func(k *knowledge) { k.arbiter.proved = k.arbiter.proved || read != nil })
		return nil
	}
	_, err := a.tryTakeover(read, version, at)
	return err
}

// replaceForeign replaces another cluster's record once it is clear that nobody renews it. Until then it returns refusal.
func (a *arbitration) replaceForeign(f *mandate.Foreign, version string, at position, refusal error) error {
	k := a.currentState()
	// A cluster that lacks the arbiter needs no mandates, so a takeover could be a second cluster.
	mayLackArbiter := k.arbiter.metOneWithout && k.Arbiter == 0
	switch {
	case at.isLeader && k.arbiter.known != nil && f.IsUnattended(a.watch.Unchanged):
		own, mayRepair := mandate.Renewable(nil, a.member(&k), mandate.Record{})
		if !mayRepair || !a.confirmsLeadership(k.seat) {
			return refusal
		}
		err := a.renew(k.seat, version, new(f.Replacement(own)), at)
		if err == nil {
			a.log.Warn("replaced a foreign record of the arbiter that nobody renewed; the database may have been refreshed from a copy", "reason", f.Cause)
		}
		return err
	case at.hasLeader, mayLackArbiter:
		return refusal
	}
	abandoned := f.AsAbandoned(k.arbiter.known, a.freshRecord(cmp.Or(k.Cluster, startup.RandomID())))
	if tried, err := a.tryTakeover(abandoned, version, at); tried {
		return err
	}
	return refusal
}
