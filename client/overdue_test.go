package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A reader has got its share, but the answer is late. A second reader joins meanwhile.
func TestLateShareIsNotNamedAsTheHolder(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(2 * time.Second) // a new cluster begins with the oldest format
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = m.RaftLockClient.Acquire(ctx, req)
			m.mend()
			other := mustHold(t, c.Client(), "a", client.Shared())
			<-ctx.Done()
			_ = other.Release(ctx)
			return nil, client.NewClientError("Acquire", unknown(ctx.Err()), 0, nil)
		})
		_, err := client.Hold(t.Context(), m, "a", client.Shared(), client.WithWait(3*time.Second))
		is(t, "the error", err, context.DeadlineExceeded)
		isNot(t, "the error", err, client.ErrLockHeld)
	})
}

// The caller's deadline comes before the end of WithWait. The error has both it and the holder.
func TestEarlierDeadlineNamesTheHolderWithEachClient(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		held := mustHold(t, s.Client(), "a", client.WithClientID("web"))
		for kind, c := range map[string]client.Client{"in process": s.Client(), "over the network": s.dial(0, 1, 2)} {
			for _, left := range []time.Duration{500 * time.Millisecond, 3 * time.Second} {
				ctx, cancel := context.WithTimeout(t.Context(), left)
				_, err := client.Hold(ctx, c, "a", client.WithWait(time.Minute), client.WithClientID("web"))
				cancel()
				is(t, "the error "+kind, err, client.ErrLockHeld, context.DeadlineExceeded)
			}
		}
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// The answer is late, and others have shares. They are named only if they have kept the caller out.
func TestLateAnswerNamesAnOlderShareOnlyIfThereWasNoRoom(t *testing.T) {
	for others, want := range map[int]bool{1: false, 2: true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			time.Sleep(2 * time.Second) // a new cluster begins with the oldest format
			for range others {
				defer mustHold(t, c.Client(), "a", client.Permits(1, 2)).Release(t.Context())
			}
			m := newMachine(c.Client())
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = m.RaftLockClient.Acquire(ctx, req)
				<-ctx.Done()
				return nil, client.NewClientError("Acquire", unknown(ctx.Err()), 0, nil)
			})
			_, err := client.Hold(t.Context(), m, "a", client.Permits(1, 2), client.WithWait(3*time.Second))
			is(t, "the error", err, context.DeadlineExceeded)
			equal(t, "whether it is ErrLockHeld", errors.Is(err, client.ErrLockHeld), want)
		})
	}
}
