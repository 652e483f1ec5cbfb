package main

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// A set has its first lock and waits for the second. The first expires in an outage. No command
// has run under it, so --wait goes on.
func TestWaitForASetOutlastsAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		wait, outage, takes time.Duration
		failure             error
		code                int
	}{
		"the cluster comes back": {time.Hour, 2 * time.Minute, 5 * time.Minute, client.ErrUnavailable, exitDone},
		"it stays away":          {time.Hour, 2 * time.Hour, time.Hour, client.ErrUnavailable, exitNoCluster},
		"the lock stays held":    {4 * time.Minute, 2 * time.Minute, 4 * time.Minute, client.ErrUnavailable, exitNotAcquired},
		"without --wait":         {0, 2 * time.Minute, time.Minute, client.ErrUnavailable, exitLost},
		"the lock is forced":     {time.Hour, 2 * time.Minute, time.Minute, client.ErrNotLockOwner, exitLost},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, begun := &locking{name: "a", and: []string{"b"}, ttl: time.Minute, wait: c.wait}, time.Now()
				locks := &awaySet{begun: begun, back: begun.Add(c.outage), free: begun.Add(5 * time.Minute), failure: c.failure}
				s := &invocation{cmd: lockCommand(), witness: newWitness(locks, l.ttl, l.names()...)}
				s.cmd.SetContext(t.Context())
				err := l.acquire(s, func(ctx context.Context) error {
					held, err := client.Hold(ctx, s.witness, l.name, l.options()...)
					if err == nil {
						_ = held.Release(ctx)
					}
					return err
				})
				code, took := report(t.Context(), err, "raftlock lock", true, io.Discard), time.Since(begun)
				if code != c.code || took > c.takes {
					t.Errorf("exit code %d after %v, want %d within %v: %v", code, took, c.code, c.takes, err)
				}
			})
		})
	}
}

// awaySet is a client that fails between begun and back. Another holds the lock b until free.
type awaySet struct {
	late
	begun, back, free time.Time
	failure           error
}

func (a *awaySet) away() error {
	if now := time.Now(); now.After(a.begun) && now.Before(a.back) {
		return a.failure
	}
	return nil
}

func (a *awaySet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if err := a.away(); err != nil {
		return nil, err
	}
	if req.LockID == "b" {
		select {
		case <-time.After(time.Until(a.free)):
		case <-ctx.Done():
			return nil, client.ErrTimeout
		}
	}
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now().Add(req.TTL)}}, nil
}

func (a *awaySet) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if err := a.away(); err != nil {
		return nil, err
	}
	return a.late.Renew(ctx, req)
}

func (a *awaySet) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return &client.LockInfo{}, a.away()
}
