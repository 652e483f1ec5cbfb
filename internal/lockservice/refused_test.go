package lockservice_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/guard"
)

// The wait was in the log, and can still win the lock for a moment.
func TestRevokedWaitHasAnUnknownOutcome(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOff, client.StreamOn} {
		withPort(t, func(t *testing.T, p *port) {
			var revoked atomic.Bool
			changed := make(chan struct{})
			p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
				if revoked.Load() {
					return access.Rights{Identity: "ada"}, nil
				}
				return access.Rights{Identity: "ada", Lock: []string{"*"}, Changed: changed}, nil
			}, nil)
			p.serve(true)
			c, local := p.dial(mode), p.cluster.Node(0).Client()
			if _, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder"}); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() {
				revoked.Store(true)
				close(changed)
			})
			_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
			if !errors.Is(err, client.ErrPermissionDenied) || !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("mode %d: the error is %v", mode, err)
			}
			if info, err := local.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.WaiterCount != 1 {
				t.Errorf("mode %d: the wait has left no trace: %+v, %v", mode, info, err)
			}
		})
	}
}
