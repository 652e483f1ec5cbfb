package blackbox_test

import (
	"context"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

// busyList is a client whose listings wait for their turn for ever.
type busyList struct{ fake }

func (busyList) GetLocks(ctx context.Context, by backend.Caller, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	<-ctx.Done()
	runtime.KeepAlive(req)
	return nil, ctx.Err()
}

func pairs(n int) map[string]string {
	m := map[string]string{}
	for i := range n {
		m[strconv.FormatInt(int64(i), 36)] = ""
	}
	return m
}

// A decoded filter can take many times its size on the wire, and listing needs no permission.
func TestListingsThatWaitKeepNoLargeFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openDesk(t, lockservice.Config{Backend: &busyList{}, Cluster: none, Leader: nobody})
		const calls = 100
		req := &pb.GetLocksRequest{Filter: &pb.LockFilter{MetadataFilter: pairs(1850)}} // within 16 KiB
		before := liveBytes()
		for range calls {
			go func() { _, _ = d.rpc.GetLocks(t.Context(), req) }() // until the test ends
			synctest.Wait()
		}
		if kept := liveBytes() - before; kept > 8<<20 {
			t.Errorf("%d listings keep %d KiB", calls, kept>>10)
		}
	})
}

func TestFilterWithMoreEntriesThanAGrantMatchesNothing(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		c := p.dial(client.StreamOff)
		if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", Metadata: pairs(input.MaxEntries)}); err != nil {
			t.Fatal(err)
		}
		for entries, want := range map[int]int{input.MaxEntries: 1, input.MaxEntries + 1: 0, 1000: 0} {
			got, err := c.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{MetadataFilter: pairs(entries)}})
			if err != nil || len(got.Locks) != want {
				t.Errorf("%d entries: %+v, %v", entries, got, err)
			}
		}
	})
}
