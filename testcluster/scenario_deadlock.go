package testcluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/pb"
)

// deadlockAfter is how long a cycle must last. A request does not show every timeout:
// WithMaxHold or a timer of the service may still end it.
const deadlockAfter = 10 * time.Minute

// abandonedAfter is how long a cycle must have been known when a caller gives up. A brief one may
// have been about to end by itself.
const abandonedAfter = time.Second

// waitCycle is a suspected deadlock. Faults spare its processes, because they would dissolve it.
type waitCycle struct {
	*pb.Deadlock // its holders are the names of processes
	since        time.Time
}

// includes may be called on nil.
func (c *waitCycle) includes(p *Process) bool {
	return c != nil && slices.ContainsFunc(c.Links, func(l *pb.Deadlock_Link) bool { return l.Holder == p.name })
}

// continuesIn reports whether d has all links of c, which may be nil.
func (c *waitCycle) continuesIn(d *pb.Deadlock) bool {
	return c != nil && !slices.ContainsFunc(c.Links, func(old *pb.Deadlock_Link) bool {
		return !slices.ContainsFunc(d.Links, func(l *pb.Deadlock_Link) bool { return l.Token == old.Token && l.WaitsFor == old.WaitsFor })
	})
}

func (s *Scenario) watchForDeadlocks(ctx context.Context) {
	ticker := time.NewTicker(max(2*time.Second, s.cfg.duration/10_000))
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			s.pulse.beat()
			s.checkCycle(s.findDeadlocks())
		}
	}
}

func (s *Scenario) checkCycle(found []*pb.Deadlock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch cycle := s.cycle.Load(); {
	case len(found) == 0 || s.t.Failed():
		s.cycle.Store(nil)
	case !slices.ContainsFunc(found, cycle.continuesIn):
		s.cycle.Store(&waitCycle{found[0], time.Now()})
		s.timeline.add(event{level: cycleLevel, text: "CYCLE: " + deadlock.Describe(found[0])})
	case time.Since(cycle.since) >= deadlockAfter:
		s.t.Errorf("testcluster: deadlock: %s. No timeout broke the cycle within %v. %s",
			deadlock.Describe(cycle.Deadlock), deadlockAfter, deadlock.Prevention(cycle.Deadlock))
	}
}

// checkAbandoned is for a call that has failed. It fails the test if only the test's impatience has ended a cycle.
func (s *Scenario) checkAbandoned(call *lockCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cycle := s.cycle.Load()
	if cycle == nil || s.t.Failed() || call.begun.After(cycle.since) || time.Since(cycle.since) < abandonedAfter {
		return
	}
	isCall := func(l *pb.Deadlock_Link) bool { return l.Holder == call.process.name && l.WaitsFor == call.LockID }
	if slices.ContainsFunc(cycle.Links, isCall) && testHasGivenUp(call.ctx) {
		s.t.Errorf("testcluster: deadlock: %s. It lasted until a caller gave up, after %v. %s",
			deadlock.Describe(cycle.Deadlock), time.Since(call.begun).Round(time.Second), deadlock.Prevention(cycle.Deadlock))
	}
}

// awaitCycle waits until the present cycle has ended by itself, or has failed the test.
func (s *Scenario) awaitCycle() {
	for cycle := s.cycle.Load(); cycle != nil && s.cycle.Load() == cycle; {
		time.Sleep(time.Second)
	}
}

// findDeadlocks gives the members' detector the waits that have no timeout.
func (s *Scenario) findDeadlocks() []*pb.Deadlock {
	s.mu.Lock()
	table := waitTable{calls: slices.Clone(s.calls)}
	for _, g := range s.liveGrants() {
		table.grants = append(table.grants, *g)
	}
	s.mu.Unlock()
	table.calls = slices.DeleteFunc(table.calls, func(c *lockCall) bool { return c.isLimited() || !c.process.Running() })
	slices.SortStableFunc(table.calls, func(a, b *lockCall) int { return cmp.Compare(b.Priority, a.Priority) })
	return deadlock.Find(table, table.nestedWaits())
}

// waitTable is the deadlock.Table of what the processes know.
type waitTable struct {
	calls  []*lockCall
	grants []lockGrant
}

// nestedWaits also counts the idle grants that the waiting goroutine has acquired, because a
// handle has no context, and that of a Held may not have been passed on.
func (t waitTable) nestedWaits() (waits []deadlock.Wait) {
	for _, c := range t.calls {
		holds := diagnostics.HoldsOf(c.ctx)
		for _, g := range t.grants {
			if g.isIn(holds) || g.goroutine == c.goroutine && g.renewed && g.lastStep.Before(c.begun) {
				waiter := command.Caller{Client: c.ClientID, Request: c.RequestID}
				waits = append(waits, deadlock.Wait{Lock: c.LockID, Waiter: waiter, Holder: g.process.name, Token: g.token})
			}
		}
	}
	return waits
}

func (t waitTable) Holders(lock string) (holders []fsm.Holder) {
	for _, g := range t.grants {
		if g.LockID == lock {
			holders = append(holders, fsm.Holder{Client: g.process.name, Version: g.token, Share: g.share()})
		}
	}
	return holders
}

func (t waitTable) Waiters(lock string) (waiters []fsm.Waiter) {
	for _, c := range t.calls {
		if c.LockID == lock {
			waiters = append(waiters, fsm.Waiter{Client: c.ClientID, Request: c.RequestID, Share: c.share()})
		}
	}
	return waiters
}
