package lockservice_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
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

// acquireItem is an Acquire of the lock "a" with that many keys of metadata, of 4 bytes each.
func acquireItem(tag, keys int64) []byte {
	b := binary.AppendVarint([]byte{byte(callstream.Acquire)}, tag)
	b = binary.AppendVarint(append(b, 0, 2, 'a', 2, 'c', 0, 0, 0, 0, 0, 0, 0, 0), keys)
	for i := range keys {
		b = append(b, 4, byte(i/128), byte(i%128), 0)
	}
	return b
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Decoded metadata can take twenty times its size on the wire. Calls pile up before their check
// if the member is busy. So a caller without any permission could fill the memory.
func TestUncheckedCallsOnAStreamKeepNoMetadata(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(ctx context.Context, call access.Call) (access.Rights, error) {
			if call.Lock != "" {
				<-ctx.Done()
			}
			return access.Rights{Identity: "ada"}, nil
		}, nil)
		p.serve(true)
		conn := p.connect()
		wire, err := pb.NewCallsClient(conn).Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		const calls = 60
		before := liveBytes()
		for i := range int64(calls) {
			if err := wire.Send(&pb.Requests{Items: acquireItem(2*i, 3700)}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if kept := liveBytes() - before; kept > 6<<20 {
			t.Fatalf("%d calls keep %d KiB", calls, kept>>10)
		}
		for declined := 0; declined < calls; {
			replies, err := wire.Recv()
			if err != nil {
				t.Fatal(err)
			}
			declined += bytes.Count(replies.GetItems(), []byte{byte(callstream.Declined)}) // no tag has that byte
		}
	})
}

// A caller with a permission gets further, and its worker stays as well.
func TestInvalidCallsOnAStreamKeepNoMetadata(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		conn := p.connect()
		const streams = 60
		before := liveBytes()
		for range streams {
			wire, err := pb.NewCallsClient(conn).Open(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := wire.Send(&pb.Requests{Items: acquireItem(0, 3700)}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if kept := liveBytes() - before; kept > 6<<20 {
			t.Errorf("%d calls that are over keep %d KiB", streams, kept>>10)
		}
	})
}

// Authorize may ask another service, and fail because the call has ended meanwhile.
func TestCallThatEndsInAuthorizeLeavesTheStreamOpen(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(ctx context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "slow" {
				<-ctx.Done()
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, ctx.Err()
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if _, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "slow", ClientID: "me"}); !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
		synctest.Wait()
		if got := p.cycle(t.Context(), c); got != 0 {
			t.Errorf("the stream has ended: %d unary calls", got)
		}
	})
}

// The stream ends, and its waits with it. That is no fault of the cluster.
func TestWaitOfARejectedCallerDoesNotBlameTheCluster(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "late" {
				return access.Rights{}, errors.New("the credentials have expired")
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, nil
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder"}); err != nil {
			t.Fatal(err)
		}
		conn := p.connect()
		stream := callstream.Open(t.Context(), conn, func(_, _ string) error { return nil })
		synctest.Wait()
		wait := stream.Start(&callstream.Request{Kind: callstream.Acquire, LockID: "a", ClientID: "me", Wait: true})
		synctest.Wait()
		stream.Start(&callstream.Request{Kind: callstream.Acquire, LockID: "late", ClientID: "me"}).Wait(t.Context())
		wait.Wait(t.Context())
		if got := wait.Reply.Error; got.GetCode() != pb.ErrorCode_UNAVAILABLE || strings.Contains(got.GetMessage(), "lost the cluster") {
			t.Errorf("the wait ends with %v", got)
		}
	})
}
