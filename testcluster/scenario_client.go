package testcluster

import (
	"context"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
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

func (c *processClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	latency := callLatency
	if ctx.Err() != nil {
		latency = cancelledLatency
	}
	c.process.delay(latency)
	if req == nil {
		return c.Client.Acquire(ctx, req)
	}
	req = new(*req) // the scenario keeps it
	owned.Strings(&req.LockID, &req.ClientID, &req.RequestID)
	s := c.process.scenario
	if req.ClientID == input.JobOwner {
		s.noteJob(req)
		return c.Client.Acquire(ctx, req)
	}
	call := &lockCall{AcquireRequest: *req, ctx: ctx, process: c.process, goroutine: ownGoroutine(), begun: time.Now()}
	if s.cfg.checkLocks {
		call.checked = &lockcheck.Grant{Name: req.LockID, Share: call.share()}
		if at := s.callers.here("Acquire"); !at.inLibrary {
			call.checked.Site = at.lines[0]
		}
		s.checkNesting(call)
	}
	end := s.noteCall(call)
	result, err := c.Client.Acquire(ctx, req)
	if end(); err == nil {
		s.noteGrant(call, result.Lock)
	} else {
		s.checkAbandoned(call)
	}
	return result, err
}

func (c *processClient) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	result, err := c.Client.Renew(ctx, req)
	if err == nil && result.Lock != nil {
		c.process.scenario.noteRenewal(result.Lock)
	}
	return result, err
}

func (c *processClient) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req != nil {
		c.process.scenario.checkRelease(c.process, req)
		c.process.scenario.noteRelease(strings.Clone(req.LockID), holding{c.process, req.Version})
	}
	return c.Client.Release(ctx, req)
}
