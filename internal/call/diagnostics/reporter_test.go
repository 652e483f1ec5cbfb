package diagnostics

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/pb"
)

type oneHold struct{}

func (oneHold) Holds() []Hold { return []Hold{{Client: "outer", Token: 1}} }

type counter struct {
	Service
	calls, waits, largest atomic.Int64
	err                   error
}

func (c *counter) Report(_ context.Context, req *pb.ReportRequest) error {
	c.calls.Add(1)
	c.waits.Add(int64(len(req.Waits)))
	c.largest.Store(max(c.largest.Load(), int64(proto.Size(req))))
	return c.err
}

func reporterTo(t *testing.T, to Service) (_ *Reporter, awaitIdle func()) {
	var running sync.WaitGroup
	return NewReporter(Config{Life: t.Context(), To: to, Go: func(do func()) bool { running.Go(do); return true }}), running.Wait
}

func TestManyLongWaitsCostFewCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := new(counter)
		r, awaitIdle := reporterTo(t, cluster)
		defer awaitIdle()
		for i := range 3000 {
			defer r.Track(context.WithValue(t.Context(), ScopeKey{}, oneHold{}), "lock", fmt.Sprintf("%80d", i), "request")()
		}
		time.Sleep(2500 * time.Millisecond)
		if cluster.calls.Load() != 0 {
			t.Error("short waits were reported")
		}
		time.Sleep(time.Second)
		cluster.calls.Store(0)
		cluster.waits.Store(0)
		time.Sleep(time.Second)
		if calls, waits, largest := cluster.calls.Load(), cluster.waits.Load(), cluster.largest.Load(); calls > 6 || waits != maxItems || largest > 16<<10 {
			t.Errorf("a second has %d calls of up to %d bytes, with %d waits", calls, largest, waits)
		}
	})
}

func TestLossIsOfferedUntilItIsTakenOrOld(t *testing.T) {
	for err, want := range map[error]int64{nil: 1, context.DeadlineExceeded: 601} {
		synctest.Test(t, func(t *testing.T) {
			cluster := &counter{err: err}
			r, awaitIdle := reporterTo(t, cluster)
			r.Lost(t.Context(), "lock", new(pb.Loss))
			awaitIdle()
			if got := cluster.calls.Load(); got != want {
				t.Errorf("with the error %v: %d calls, want %d", err, got, want)
			}
		})
	}
}
