package nodebackend

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// A caller may change its request when the call has returned. The loop must not read it later.
func TestCallsThatTimedOutDoNotKeepTheirRequests(t *testing.T) {
	type requests struct {
		advice client.BackoffAdviceRequest
		status client.GetStatusRequest
	}
	synctest.Test(t, func(t *testing.T) {
		m, busy := startAlone(t, 3), make(chan struct{})
		m.cfg.Leader = func() (name, clientAddress string) { return "", "" }
		defer close(busy)
		m.loop.Do(func(*replica.Replica) { <-busy })
		synctest.Wait()
		c := m.NewClient()
		for name, call := range map[string]func(context.Context, *requests){
			"GetBackoffAdvice": func(ctx context.Context, r *requests) { _, _ = c.GetBackoffAdvice(ctx, &r.advice) },
			"GetStatus":        func(ctx context.Context, r *requests) { _, _ = c.GetStatus(ctx, &r.status) },
		} {
			r := &requests{advice: client.BackoffAdviceRequest{LockID: "a"}}
			kept := weak.Make(r)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			call(ctx, r)
			cancel()
			if runtime.GC(); kept.Value() != nil {
				t.Errorf("%s has returned, but the member keeps its request", name)
			}
		}
	})
}
