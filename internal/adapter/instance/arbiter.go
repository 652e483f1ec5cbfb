package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/cluster/mandate"
	"github.com/raftlock/raftlock/internal/cluster/workcopy"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// This file renews the arbiter's record, and takeover.go begins and ends generations.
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

	waitsSince      time.Time // for a leader, while it could elect one itself or hears no majority
	leaderlessSince time.Time // its first renewal without a leader
	logged          arbiterLog
}

// position is where an instance stands. It visits the arbiter at once when that changes.
type position struct {
	seat       *seat
	generation int64
	hasLeader  bool
	renews     bool // it is a member of a cluster that has a quorum
	alone      bool // it has waited long enough to go on without the other one of a pair
	isLeader   bool
	closing    bool
	ttl        time.Duration // that the leader has recorded
}

// arbitrate runs until the instance ends. Only an error of the disk ends the instance.
func (in *Instance) arbitrate() {
	a := &arbitration{Instance: in}
	for asked := false; in.life.Ctx.Err() == nil; {
		k := in.currentState()
		if at := a.locate(&k); asked || at != a.last || a.isDue(&k) {
			a.last, a.visitedAt = at, time.Now()
			err := a.visit()
			if in.life.Ctx.Err() != nil {
				return
			}
			a.restUntil = time.Now().Add(min(2*time.Since(a.visitedAt), a.grace()/4))
			pause := in.interval / 5 // the node may ask again at once
			if a.noteOutcome(err); err != nil {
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
	at := position{seat: k.seat, generation: k.Generation, hasLeader: a.knowsLeader(k), closing: k.closing, ttl: k.view.Arbiter.TTL}
	majority := false
	if k.seat != nil && chans.IsClosed(a.unique) {
		view := k.seat.loop.Leader()
		at.isLeader, at.renews = view.Leads, view.Lead != 0
		majority = at.renews || a.hearsMajority(k.seat)
	}
	now := time.Now()
	if at.renews || !majority {
		a.leaderlessSince = time.Time{}
	}
	// A quorum without mandates has no leader, so it must renew without one. But it may be unable to elect one.
	at.renews = majority && (a.leaderlessSince.IsZero() || now.Sub(a.leaderlessSince) < 2*a.grace())
	if at.hasLeader || majority && a.mandateLeft(k) == 0 || a.waitsSince.IsZero() {
		a.waitsSince = now
	}
	at.alone = now.Sub(a.waitsSince) >= 2*a.reportTimeout()
	return at
}

func (a *arbitration) hearsMajority(s *seat) bool {
	ctx, cancel := context.WithTimeout(a.life.Ctx, a.reportTimeout())
	defer cancel()
	if !s.loop.IsRunning() {
		return false
	}
	roster, err := loop.Look(ctx, s.loop, (*replica.Replica).KnownMembers)
	if err != nil {
		return false
	}
	heard, own, contacts := 0, s.identity().Incarnation, a.contacts()
	for _, m := range roster.Members {
		if m.Voter && (m.Node == own || slices.ContainsFunc(contacts, func(c contact) bool { return c.Node == m.Node })) {
			heard++
		}
	}
	return heard > roster.Voters()/2
}

func (a *arbitration) isDue(k *knowledge) bool {
	since, r := time.Since(a.visitedAt), k.arbiter.known
	switch {
	case k.arbiter.failure != nil, !k.arbiter.proved && a.last.hasLeader:
		return true
	case a.last.renews && time.Now().Before(a.restUntil): // with a slow arbiter, one writer could keep the others out
		return false
	case a.last.isLeader && k.view.Voters() == 2 && r != nil && !r.Off && r.Pair == mandate.Pair{}:
		return since >= 2*a.interval
	case a.last.isLeader, !a.last.hasLeader, k.seat != nil && a.mandateLeft(k) == 0:
		return since >= a.renewalInterval()
	}
	return k.seat != nil && since >= a.grace()/8 // a non-member needs no arbiter while it has a leader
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
	if err != nil {
		a.watch.Failed(0)
		return err
	}
	a.watch.Saw(version, time.Now(), 2*a.renewalInterval())
	k := a.currentState()
	at := a.locate(&k) // the answer may have taken long
	m := a.member(&k)
	next, own := mandate.Renewable(read, m, a.freshRecord(k.Cluster))
	isPair := at.alone && read != nil && read.Pair != mandate.Pair{}
	switch {
	case !own && k.seat != nil && read != nil && k.Generation != 0 && read.Generation > k.Generation:
		a.setMandate(k.seat, clock.Mark{}, replica.Mandate{})
	case own && !isPair && (at.renews || k.seat != nil && read == nil && k.arbiter.known != nil):
		return a.renew(k.seat, version, &next, at)
	case own && at.hasLeader && next.Off && (!k.arbiter.proved || read != nil && !read.Off): // a rollout must not go on if it cannot write
		return a.swap(a.life.Ctx, version, &next)
	case !own && m.LeaderLacksArbiter && read != nil && k.seat == nil:
		return errors.New("the leader has no arbiter, but the record is of a later generation: if no other instances of this cluster run, delete the record")
	}
	if at.hasLeader {
		a.update(func(k *knowledge) { k.arbiter.proved = k.arbiter.proved || read != nil })
		return nil
	}
	return a.tryTakeover(read, version, at)
}

func (in *Instance) member(k *knowledge) mandate.Member {
	m := mandate.Member{Generation: k.Generation, Roster: k.view.Index, Known: k.arbiter.known}
	m.LeaderLacksArbiter = in.hasLeader(k) && k.view.Arbiter.Generation == 0
	if m.Supersedes = k.arbiter.recovered; in.mandateLeft(k) > 0 {
		m.Supersedes = k.Generation
	}
	if k.seat == nil {
		m.Generation, m.Supersedes = k.view.Arbiter.Generation, 0
		return m
	}
	m.Node = k.seat.identity().Incarnation
	if slices.ContainsFunc(k.view.Seats, func(s autopilot.Seat) bool { return s.Node == m.Node }) {
		m.Generation = max(m.Generation, k.view.Arbiter.Generation)
	}
	ctx, cancel := context.WithTimeout(in.life.Ctx, in.reportTimeout())
	defer cancel()
	if roster, err := loop.Look(ctx, k.seat.loop, (*replica.Replica).KnownMembers); err == nil {
		m.Roster = roster.Index
	}
	return m
}

func (in *Instance) ownTerms() mandate.Terms {
	return mandate.Terms{Grace: in.cfg.ArbiterGrace, TTL: in.cfg.Node.Limits.DefaultTTL}
}

func (in *Instance) freshRecord(cluster uint64) mandate.Record {
	return mandate.Record{ID: bootstrap.RandomID(), Cluster: cluster, ClusterName: in.cfg.Node.ClusterName, Current: in.ownTerms()}
}

// renew writes the record, and gives the node its mandate.
func (a *arbitration) renew(s *seat, version string, next *mandate.Record, at position) error {
	var granted replica.Mandate
	if manual := a.currentState().arbiter.manual; manual.Reason != "" {
		next.Began, next.Longest.TTL = manual, max(next.Longest.TTL, manual.Pause)
	}
	if err := a.review(s, next, &granted); err != nil {
		return nil // the seat has ended or is stuck, which is no fault of the arbiter
	}
	before := a.life.Clock.Mark()
	if err := a.swap(a.life.Ctx, version, next); err != nil || !at.renews {
		return err
	}
	if !at.hasLeader && a.leaderlessSince.IsZero() {
		a.leaderlessSince = time.Now()
	}
	kept, err := inTurn(a.Instance, func() (bool, error) { // on disk before the node can lead
		if a.currentSeat() != s {
			return false, nil
		}
		return true, a.store(func(s *state) { s.Generation = next.Generation })
	})
	if kept {
		granted.Left, granted.TTL, granted.Tokens = next.Current.Grace-next.Current.Grace/100, next.Current.TTL, next.Tokens // less 1 % for clock drift
		a.setMandate(s, before, granted)
		a.hurry() // the next view tells the followers of a longer TTL
	}
	return err
}

// review adds what the node knows to a record that was read before. A leader's write may allow a change of the voters.
func (a *arbitration) review(s *seat, next *mandate.Record, granted *replica.Mandate) error {
	ctx, cancel := context.WithTimeout(a.life.Ctx, a.reportTimeout())
	defer cancel()
	confirming, stop := context.WithTimeout(ctx, a.reportTimeout()/2)
	defer stop()
	confirmed := s.loop.Leader().Leads && s.loop.CatchUp(confirming)
	type seen struct {
		replica.Review
		tokens int64
	}
	v, err := loop.Look(ctx, s.loop, func(r *replica.Replica) (v seen) {
		if v.tokens = max(r.Table().LastToken(), int64(r.Status().Commit)); confirmed {
			v.Review = r.Review()
		}
		return v
	})
	if next.Tokens = max(next.Tokens, v.tokens); !v.Leads {
		return err
	}
	if wall := time.Now().UnixMicro(); wall < fsm.MaxTokenFloor {
		next.Tokens = max(next.Tokens, wall)
	}
	demand := mandate.LeaderState{RaftTerm: v.Term, Configured: a.ownTerms(), Asked: v.Asked, Survey: v.Table.Survey(v.Now, replica.IsRecord)}
	a.ledger.Revise(next, &demand, time.Now())
	next.Work = workcopy.Of(v.Term, v.Index, demand.Survey.Records)
	enrolment, learnerUnknown := a.enrolment(v.Roster, s, next.ID)
	if mandate.Mark(next, mandate.Pair{A: v.Pair[0], B: v.Pair[1]}, enrolment) && (next.Off || !learnerUnknown) {
		granted.Term, granted.Roster = v.Term, v.Roster.Index
	}
	return nil
}

func (a *arbitration) enrolment(roster *membership.Roster, own *seat, record uint64) (e mandate.Enrolment, learnerUnknown bool) {
	contacts := a.contacts()
	for _, m := range roster.Members {
		switch i := slices.IndexFunc(contacts, func(c contact) bool { return c.Node == m.Node }); {
		case m.Node == 0 || m.Node == own.identity().Incarnation:
		case i < 0:
			e.NotReported++
			learnerUnknown = learnerUnknown || !m.Voter
		case contacts[i].Arbiter != record:
			e.WithoutArbiter++
		}
	}
	return e, learnerUnknown
}

// setMandate counts the mandate from before, with the time that the machine has been suspended since.
func (in *Instance) setMandate(s *seat, before clock.Mark, m replica.Mandate) {
	in.update(func(k *knowledge) {
		k.arbiter.mandateOf, k.arbiter.mandateFrom, k.arbiter.mandate = s, before, m.Left
		k.arbiter.manual, k.arbiter.recovered = mandate.Takeover{}, 0
	})
	s.loop.Do(func(r *replica.Replica) {
		if m.Left > 0 {
			m.Left -= in.life.Clock.Since(before)
		}
		r.SetMandate(m)
	})
}

func (in *Instance) mandateLeft(k *knowledge) time.Duration {
	if k.seat == nil || k.seat != k.arbiter.mandateOf || k.arbiter.mandate == 0 {
		return 0
	}
	return max(0, k.arbiter.mandate-in.life.Clock.Since(k.arbiter.mandateFrom))
}

// requestLimit leaves time for a second request if the first one hangs at the end of an outage.
func (in *Instance) requestLimit() time.Duration {
	return in.stretch(min(in.grace()/8, 10*time.Second))
}

// loadRecord returns nil if there is no record.
func (in *Instance) loadRecord(ctx context.Context) (r *mandate.Record, version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, in.requestLimit())
	defer cancel()
	data, version, err := in.cfg.Arbiter.Load(ctx)
	if err == nil {
		r, err = mandate.OpenRecord(data, in.cfg.Sign)
	}
	if r != nil {
		err = r.Foreign(in.currentState().Cluster, in.cfg.Node.ClusterName)
	}
	if named, ok := in.cfg.Arbiter.(fmt.Stringer); ok && err != nil && data != nil { // a store names itself in its own errors
		err = fmt.Errorf("%v: %w", named, err)
	}
	in.update(func(k *knowledge) {
		if k.arbiter.unreadable = err != nil; err != nil || r == nil {
			return
		}
		if k.Arbiter = r.ID; k.Cluster == 0 {
			k.HeardOf = r.Cluster // for an operator's recovery
		}
		if known := k.arbiter.known; !known.IsAfter(r) || known.Cluster != r.Cluster {
			k.arbiter.known = r
		}
	})
	return r, version, err
}

// swap writes next, which nobody may change afterwards.
func (in *Instance) swap(ctx context.Context, version string, next *mandate.Record) error {
	ctx, cancel := context.WithTimeout(ctx, in.requestLimit())
	defer cancel()
	next.Sequence, next.Writer, next.Nonce = next.Sequence+1, in.address(), bootstrap.RandomID()
	data, err := next.Seal(in.cfg.Sign)
	if err == nil {
		err = in.cfg.Arbiter.Swap(ctx, version, data)
	}
	if err != nil {
		return err
	}
	in.update(func(k *knowledge) { k.arbiter.known, k.arbiter.proved, k.Arbiter = next, true, next.ID })
	return nil
}

func (in *Instance) closeArbiter() error {
	if store, ok := in.cfg.Arbiter.(io.Closer); ok {
		return store.Close()
	}
	return nil
}
