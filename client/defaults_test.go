package client_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/testcluster"
)

// Only the cluster knows its default TTL and its default wait.

// The answer to the first attempt is lost, and its repeat finds little of the grant left.
func TestLateAnswerDoesNotShortenADefaultTTL(t *testing.T) {
	const ttl = 10 * time.Second
	for _, remote := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			m := newMachine(c.Client())
			if remote {
				m = newMachine(c.Dial(c.ClientConfig()))
			}
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = m.RaftLockClient.Acquire(ctx, req)
				time.Sleep(ttl - time.Second)
				req.Attempt = 2
				return m.RaftLockClient.Acquire(ctx, req)
			})
			h := newHandle(t, m, "a")
			succeeds(t, h.Acquire(t.Context(), 0, false))
			equal(t, "what is left of the grant", time.Until(h.Lock().ExpiresAt).Round(time.Second), ttl)
		})
	}
}

// The connection breaks, and stays down until the wait has lost its place.
func TestRepeatedWaitLastsTheDefaultOfItsCluster(t *testing.T) {
	for _, wait := range []time.Duration{10 * time.Second, 90 * time.Second} {
		serve(t, func(t *testing.T, s *served) {
			holdForAnHour(t, s.Cluster)
			leader := s.Leader()
			var outage sync.WaitGroup
			defer outage.Wait()
			outage.Go(func() {
				time.Sleep(time.Second)
				s.at[addressOf(leader)].shut()
				time.Sleep(4 * time.Second)
				s.open(leader)
			})
			cl, policy := s.dial(leader), client.DefaultRetryPolicy()
			policy.MaxRetries = 10
			cl.SetRetryPolicy(policy)
			begun := time.Now()
			_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
			is(t, "the error", err, client.ErrTimeout)
			equal(t, "the length of the wait", time.Since(begun).Round(time.Second), wait)
		}, testcluster.WithLimits(raftlock.Limits{DefaultWait: wait}))
	}
}

// A follower tells its own default, but the leader's counts. They differ while a new one is rolled out.
func TestLongerDefaultOfAFollowerDoesNotExtendAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		m := newMachine(testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl})).Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			report := callctx.OptionsOf(ctx).Report
			defer func() { report.TellHost(longerDefault{report.Host()}) }()
			return m.RaftLockClient.Acquire(ctx, req)
		})
		h := newHandle(t, m, "a")
		succeeds(t, h.Acquire(t.Context(), 0, false))
		equal(t, "what is left of the grant", time.Until(h.Lock().ExpiresAt).Round(time.Second), ttl)
	})
}

type longerDefault struct{ callctx.Host }

func (longerDefault) DefaultTTL() time.Duration { return time.Hour }
