package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

const (
	// callLatency is the longest time that an acquire takes to reach the cluster.
	callLatency = 5 * time.Millisecond
	// cancelledLatency is that of an acquire whose context has ended. A loop that ignores its
	// context would otherwise make 100 000 calls before stopTimeout reports it.
	cancelledLatency = 200 * time.Millisecond
	// defaultTTL is that of a cluster without limits of its own.
	defaultTTL = 30 * time.Second
	// markerTTL is the longest TTL that faults outlast, unless WithDuration is longer. A lock with
	// more usually records that something is done, as that of client.Once does.
	markerTTL = 10 * time.Minute
)

// processClient tells a scenario which locks a process holds. It leaves out the locks in which
// package schedule stores its records.
type processClient struct {
	*Client
	process *Process
}

// holding is the newest exclusive grant of a lock.
type holding struct {
	process *Process
	token   int64
}

func (c *processClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	latency := callLatency
	if ctx.Err() != nil {
		latency = cancelledLatency
	}
	c.process.delay(latency)
	result, err := c.Client.Acquire(ctx, req)
	if err == nil && req.ClientID != input.JobOwner {
		c.process.scenario.noteGrant(req, holding{c.process, result.Lock.Version})
	}
	return result, err
}

func (c *processClient) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req != nil {
		c.process.scenario.noteRelease(req.LockID, holding{c.process, req.Version})
	}
	return c.Client.Release(ctx, req)
}

func (s *Scenario) noteGrant(req *client.AcquireRequest, grant holding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.granted = true
	if ttl := cmp.Or(req.TTL, defaultTTL); ttl <= max(markerTTL, s.cfg.duration) {
		s.ttl = max(s.ttl, ttl)
	}
	e := event{who: grant.process.name, text: fmt.Sprintf("gets %q with token %d", req.LockID, grant.token)}
	if last := s.holders[req.LockID]; req.Limit == 0 && grant.token > last.token {
		s.holders[req.LockID] = grant
		if last.process != nil && last.process != grant.process && last.process.fault.takenOverBy(grant.process) {
			e.level, e.fault = takeoverLevel, last.process.fault
		}
	}
	s.timeline.add(e)
}

// noteRelease forgets a grant, unless a fault may keep the release from arriving.
func (s *Scenario) noteRelease(lock string, grant holding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, blocked := grant.process.locks.machine.open(); blocked == nil && s.holders[lock] == grant {
		s.holders[lock] = holding{token: grant.token}
		s.timeline.add(event{who: grant.process.name, text: fmt.Sprintf("releases %q", lock)})
	}
}

func (s *Scenario) longestTTL() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.ttl, defaultTTL)
}
