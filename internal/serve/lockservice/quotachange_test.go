package lockservice_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
)

// The policy can change while a call is on its way to the table.
func TestRefusalNamesTheQuotaOfItsCall(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var reloaded atomic.Bool
		changed := make(chan struct{})
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if reloaded.Load() {
				return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{Waiters: 1}}, nil
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{Locks: 1}, Changed: changed}, nil
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"}); err != nil {
			t.Fatal(err)
		}
		p.cluster.DelayDisk(0, 10*time.Millisecond, 0)
		go func() {
			synctest.Wait()
			reloaded.Store(true)
			close(changed)
		}()
		_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "me"})
		if err == nil || !strings.Contains(err.Error(), "its limit of 1 locks") {
			t.Errorf("the error is %v", err)
		}
	})
}
