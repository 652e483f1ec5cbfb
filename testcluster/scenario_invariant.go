package testcluster

import (
	"fmt"
	"sync"
)

// Invariant registers a check of the data. Run calls it after each commit of a pool from
// [Process.OpenDB], which includes each statement outside a transaction that does not begin with
// SELECT, and after the operation of each [Step]. The first error fails the test. The timeline then
// ends there, and shows the last statements of the processes involved.
//
// check must not wait in virtual time. It may use a pool of the test's own, from [Scenario.OpenDB] or sql.Open,
// and call a fake store with t.Context().
func (s *Scenario) Invariant(check func() error) {
	s.t.Helper()
	s.requireSetup("Invariant", check != nil)
	s.invariants = append(s.invariants, check)
}

// checkInvariants uses a goroutine that counts as the test's, and that t.Fatal may end.
func (s *Scenario) checkInvariants(after step) {
	if len(s.invariants) == 0 {
		return
	}
	var checker sync.WaitGroup
	defer checker.Wait()
	checker.Go(func() {
		s.checking.Lock()
		defer s.checking.Unlock()
		s.inInvariant.Store(true) // a slow query must not count as blocked
		defer s.inInvariant.Store(false)
		s.ofTest.Store(ownGoroutine(), true)
		defer s.ofTest.Delete(ownGoroutine())
		for _, check := range s.invariants {
			if s.t.Failed() || !s.pulse.running.Load() {
				return
			}
			if err := check(); err != nil {
				s.timeline.add(event{level: violationLevel, who: after.process.name, text: fmt.Sprintf("VIOLATES an invariant: %.200q", err)})
				s.t.Errorf("testcluster: an invariant is violated after %s's step %v: %v", after.process.name, after.site, err)
			}
		}
	})
}
