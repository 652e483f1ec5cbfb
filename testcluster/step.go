package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

const (
	// stepLatency is the longest time that a step takes without a fault.
	stepLatency = 20 * time.Millisecond
	// deliveryTime lets the operation after a step finish. It is shorter than any step.
	deliveryTime = 100 * time.Microsecond
)

var errDead = sqldriver.ErrDead

// Step marks an operation at which [Explore] may inject a fault. Call it first in each method of a
// fake store, before the method locks a mutex, or in a hook of a real store's client. For SQL, use
// [Process.OpenDB] or [Process.DialPostgreSQL] instead.
//
//	if err := testcluster.Step(ctx); err != nil {
//		return err
//	}
//
// Explore injects faults just before and just after the operation that follows. Step takes 1 to
// 20 ms of virtual time, and blocks while its process is paused. It returns an error if the process
// was killed or has exited. It ignores the cancellation of ctx, like a request that is already in
// flight.
//
// After a pause, Step returns just before the process notices that it has lost its locks. So the
// delayed operation happens even if the store checks ctx. A deadline of ctx does pass during a
// pause: if the service sets one, give the store context.WithoutCancel(ctx).
//
// ctx must derive from the context of a process, or of an HTTP or gRPC request to its Listener.
// The contexts that Do, Lead, DoWithLock and the packages mutex, group and schedule pass on do so.
// With any other context, and therefore outside of Explore, Step returns nil at once.
// If the service makes such a step during [Explore], the test fails.
func Step(ctx context.Context) error {
	p := processOf(ctx)
	if p == nil {
		if s := scenarioOfStray(ctx); s != nil {
			at := s.callers.here("")
			s.cover(func(c *coverage) { c.stray = at })
		}
		return nil
	}
	s := p.scenario
	at := step{process: p, site: s.callers.here("")}
	at.writes = !readingMethod.MatchString(at.site.name)
	at.exposed = at.writes
	if err := at.await(ctx, context.Background()); err != nil {
		return err
	}
	if at.delayed != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.cover(func(c *coverage) { c.expired = at.site })
	}
	if len(s.invariants) > 0 {
		time.AfterFunc(deliveryTime/2, func() { s.checkInvariants(at) })
	}
	return nil
}

// await waits until an operation of the work with ctx may happen. Only the end of abort stops it.
func (at *step) await(ctx, abort context.Context) error {
	p, s := at.process, at.process.scenario
	token, ok := client.Token(ctx)
	if !ok {
		token, _ = client.Token(abort) // a statement without a context belongs to its transaction
	}
	s.beforeStep(at, diagnostics.HoldsOf(ctx), token)
	select {
	case <-time.After(p.latency(stepLatency)): // a process that this step has woken goes first
	case <-abort.Done():
		return abort.Err()
	}
	for !s.takeStep(at) {
		if p.dead() {
			return errDead
		}
		if at.delayed == nil { // the test has paused the client itself
			p.locks.machine.waitWhilePaused()
			continue
		}
		select {
		case <-at.delayed.deliver:
			s.noteDelay(*at, false)
		case <-abort.Done():
			s.noteDelay(*at, true)
			return abort.Err()
		}
	}
	return nil
}

// step is the moment before or after a step of a process.
type step struct {
	process *Process
	site    site
	after   bool
	delayed *injection // the pause that has held it up, or nil

	onSocket bool // its context is unknown
	sql      string
	commits  bool
	writes   bool         // it may change the store, or is a commit
	exposed  bool         // and no fenced transaction protects the change
	grants   []*lockGrant // that were live when it began: those of its context, or else of its process
	under    []*lockGrant // those of its context, with the innermost even if that has ended

	faultBefore, faultAfter Fault // those that have struck at it
}

func (s *Scenario) beforeStep(at *step, holds []diagnostics.Hold, token int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at.grants = s.grantsOf(at.process, holds)
	at.under = slices.DeleteFunc(slices.Clone(at.grants), func(g *lockGrant) bool { return !g.isIn(holds) })
	if g := at.process.grants[token]; g != nil && !slices.Contains(at.under, g) {
		at.under = slices.Insert(at.under, 0, g)
	}
	if !at.process.Running() {
		return
	}
	s.covered.stepped = true
	s.noteWork(*at, holds)
	if !at.site.minor {
		s.noteTurn(*at)
	}
	at.faultBefore = s.fireTraps(*at)
}

// takeStep reports whether the operation may happen now. A fault after the step begins here: the
// operation still happens, but the process's next step, lock call or HTTP message meets the fault.
func (s *Scenario) takeStep(at *step) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := at.process; !p.Running() {
		at.delayed = nil
		if p.dead() || p.fault == nil || p.fault.kind != FaultPause {
			return false
		}
		if !at.site.minor {
			s.turns.get(at.site).delayed = true
		}
		if at.delayed = p.fault; !chans.IsClosed(p.fault.deliver) {
			return false
		}
	}
	e := event{who: at.process.name, text: "step", site: at.site, writes: !at.site.minor && (at.commits || at.sql == ""), details: at.details()}
	if at.delayed != nil && at.delayed.successor != nil {
		e.level, e.fault, e.text = staleLevel, at.delayed, "STALE step"
		at.delayed.effect = staleLevel
	} else if slices.ContainsFunc(at.under, func(g *lockGrant) bool { return s.holders[g.LockID].token > g.token }) {
		e.text = "STALE step"
	}
	s.timeline.add(e)
	at.after = true
	at.faultAfter = s.fireTraps(*at)
	return true
}

// details names the step's locks and its statement. The scenario's mutex is held.
func (at *step) details() (text string) {
	if at.site.minor {
		return ""
	}
	for _, g := range at.under[:min(len(at.under), shownGrants)] {
		text += fmt.Sprintf(", under %q with token %d", g.LockID, g.token)
		if g.released {
			text += " (RELEASED)"
		} else if !g.expires.After(time.Now()) {
			text += " (EXPIRED)"
		}
	}
	if text == "" {
		text = at.lockOfProcess()
	}
	if at.sql != "" {
		text += fmt.Sprintf(": %.80q", strings.Join(strings.Fields(at.sql), " "))
	}
	return text
}

// lockOfProcess describes a step that is under no lock of its context.
func (at *step) lockOfProcess() string {
	if len(at.grants) == 0 {
		return ", without a lock"
	}
	g := at.grants[len(at.grants)-1]
	if at.onSocket {
		return fmt.Sprintf(", in a process that held %q with token %d", g.LockID, g.token)
	}
	// It may use a handle, or another context.
	return fmt.Sprintf(", without a lock in its context (its process held %q with token %d)", g.LockID, g.token)
}

// trap waits for a step.
type trap struct {
	fire  func(step) bool
	fired chan struct{}
}

// awaitStep calls fire before and after each step, with s.mu held, until it returns true.
// It reports whether that has happened within limit.
func (s *Scenario) awaitStep(limit time.Duration, fire func(step) bool) bool {
	t := &trap{fire, make(chan struct{})}
	s.mu.Lock()
	s.traps = append(s.traps, t)
	s.mu.Unlock()
	select {
	case <-t.fired:
	case <-time.After(limit):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.traps = slices.DeleteFunc(s.traps, func(other *trap) bool { return other == t })
	return chans.IsClosed(t.fired)
}

// fireTraps returns the kind of fault that has struck, or "".
func (s *Scenario) fireTraps(at step) Fault {
	before := at.process.fault
	for _, t := range s.traps {
		if !chans.IsClosed(t.fired) && t.fire(at) {
			close(t.fired)
		}
	}
	if f := at.process.fault; f != before {
		return f.kind
	}
	return ""
}
