package testcluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

const (
	noStepGap = "no step took effect: no process has called Step with its own context, so all faults struck at random times, which finds few bugs. " +
		"Open the database with Process.OpenDB, give pgxpool the dialer Process.DialPostgreSQL, or call Step before each operation of the store"
	stoppedCure = "Release locks on every path, and try again after an error or a lost lock"
)

// coverage is what the seeds of an exploration have tested. The mutex of the running scenario guards it.
type coverage struct {
	stepped   bool
	compared  bool            // CheckLocks has understood a write
	stray     site            // a step of the service without a process
	expired   site            // a delayed Step whose deadline has passed
	jobs      map[string]bool // whether each has run during the faults
	lock      string          // the one with the longest TTL
	ttl       time.Duration   // of lock
	outlasted time.Duration   // the longest TTL for which a pause was sized
	unjudged  map[lockcheck.Unjudged]bool
}

func newCoverage() *coverage {
	return &coverage{jobs: map[string]bool{}, unjudged: map[lockcheck.Unjudged]bool{}}
}

// noteLock is for a lock that protects work, unlike one that is left to expire as a marker.
func (c *coverage) noteLock(lock string, ttl time.Duration) {
	if ttl > c.ttl {
		c.lock, c.ttl = lock, ttl
	}
}

// gaps returns what was not checked, each with its cure. Some can be judged only after all seeds.
// A test that has left out pauses is about something else than tokens.
func (c *coverage) gaps(allSeeds, pauses bool) (gaps []string) {
	if !c.stepped {
		gaps = append(gaps, noStepGap)
	}
	if c.stray != (site{}) {
		gaps = append(gaps, fmt.Sprintf("the service made a step without a process, so no fault can strike there: %v. "+
			"Derive its context from that of the process: use context.WithoutCancel(ctx) in place of context.Background()", c.stray))
	}
	if !allSeeds {
		return gaps
	}
	for _, job := range slices.Sorted(maps.Keys(c.jobs)) {
		if !c.jobs[job] {
			gaps = append(gaps, fmt.Sprintf("the job %q was never due during the faults. Begin 30 s before it is due with WithStartTime, or use a longer WithDuration", job))
		}
	}
	if pauses && c.outlasted < c.ttl {
		gaps = append(gaps, fmt.Sprintf("no pause outlasted the TTL of %q, which is %v, so a missing token would pass. "+
			"Use a shorter TTL in the test, or a WithDuration of at least the TTL", c.lock, c.ttl))
	}
	return gaps
}

// doubts are possible gaps. They fail no test.
func (c *coverage) doubts() (doubts []string) {
	if c.expired != (site{}) {
		doubts = append(doubts, fmt.Sprintf("the deadline of %v passed during a pause. A store that checks its context drops the expired request, "+
			"which hides a missing token. Pass context.WithoutCancel(ctx) to Step and to the store", c.expired))
	}
	return doubts
}

// noteJob reads a record that package schedule has stored.
func (s *Scenario) noteJob(req *client.AcquireRequest) {
	var job jobrecord.Job
	if job.Add(&client.LockInfo{LockID: req.LockID, OwnerID: req.ClientID, Metadata: req.Metadata}) != nil {
		return
	}
	runs := slices.ContainsFunc(job.Records, jobrecord.Record.IsRunning) || job.Control(jobrecord.Manual).IsRunning()
	s.mu.Lock()
	defer s.mu.Unlock()
	name := jobrecord.JobOf(req.LockID)
	if _, known := s.baseline.due[name]; !known && s.kind == baselineTrial && len(job.Records) > 0 {
		s.baseline.due[name] = job.Records[0].Next
	}
	s.covered.jobs[name] = s.covered.jobs[name] || runs && s.phase < recovering
}

// runningScenarios has each Scenario from its Run to the end of its bubble, by the name of that. A Step
// whose context has no process has no other way to find it.
var runningScenarios sync.Map

// loadKey marks the context of Scenario.Go.
type loadKey struct{}

// scenarioOfStray returns the caller's scenario, unless the caller is the test, which may use its store freely.
func scenarioOfStray(ctx context.Context) *Scenario {
	if !inBubble() {
		return nil
	}
	found, ok := runningScenarios.Load(ownBubble())
	if !ok || !found.(*Scenario).pulse.running.Load() {
		return nil
	}
	s := found.(*Scenario)
	ofTest, known := s.ofTest.Load(ownGoroutine())
	if !known {
		ofTest, known = s.ofTest.Load(parentGoroutine())
	}
	if !known {
		ofTest = ctx == s.t.Context() || ctx.Value(loadKey{}) != nil
	}
	if ofTest.(bool) && len(diagnostics.HoldsOf(ctx)) == 0 {
		return nil
	}
	return s
}

// cover changes the coverage under the scenario's mutex.
func (s *Scenario) cover(change func(*coverage)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.covered)
}
