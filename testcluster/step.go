package testcluster

import (
	"context"
	"errors"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

// stepLatency is the longest time that a step takes without a fault.
const stepLatency = 20 * time.Millisecond

var errDead = errors.New("testcluster: this process was killed, or has exited")

// Step marks a place where a fault hurts. Call it first in each method of a fake store, before
// that locks a mutex:
//
//	if err := testcluster.Step(ctx); err != nil {
//		return err
//	}
//
// Explore injects faults just before and just after the operation that follows. Step takes 1 to
// 20 ms of virtual time, and blocks while its process is paused. It returns an error if the process
// was killed or has exited. It ignores the end of ctx, as a request does that is already on its way.
//
// ctx must derive from the context of a process, or of a request to its Listener. With any other,
// and so outside of Explore, Step returns nil at once.
func Step(ctx context.Context) error {
	p := processOf(ctx)
	if p == nil {
		return nil
	}
	s, at := p.scenario, step{process: p}
	runtime.Callers(2, at.site[:])
	s.beforeStep(at)
	p.delay(stepLatency) // a process that this step has woken goes first
	for !s.takeStep(&at) {
		if p.dead() {
			return errDead
		}
		p.locks.machine.stand()
	}
	return nil
}

// step is the moment before or after a step of a process.
type step struct {
	process *Process
	site    site
	after   bool
	delayed *injection // the pause that has held it up, or nil
}

// site is the innermost callers of Step. The zero site stands for any.
type site [3]uintptr

func (s site) String() string {
	frames := runtime.CallersFrames(s[:])
	store, _ := frames.Next()
	caller, _ := frames.Next()
	_, name, _ := strings.Cut(path.Base(store.Function), ".")
	return fmt.Sprintf("%s (%s:%d, from %s:%d)", name, path.Base(store.File), store.Line, path.Base(caller.File), caller.Line)
}

func (s *Scenario) beforeStep(at step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !at.process.Running() {
		return
	}
	s.stepped = true
	if !slices.Contains(s.sites, at.site) {
		s.sites = append(s.sites, at.site)
	}
	s.fireTraps(at)
}

// takeStep reports whether the operation may happen now. A fault after the step begins here: the
// operation still happens, but the process's next step, lock call or HTTP message meets the fault.
func (s *Scenario) takeStep(at *step) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !at.process.Running() {
		at.delayed = at.process.fault
		return false
	}
	e := event{who: at.process.name, text: "step", site: at.site}
	if at.delayed != nil && at.delayed.successor != nil {
		e.level, e.fault, e.text = staleLevel, at.delayed, "STALE step"
	}
	s.timeline.add(e)
	at.after = true
	s.fireTraps(*at)
	return true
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

func (s *Scenario) fireTraps(at step) {
	for _, t := range s.traps {
		if !chans.IsClosed(t.fired) && t.fire(at) {
			close(t.fired)
		}
	}
}
