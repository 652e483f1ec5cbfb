package integration_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/testcluster"
)

// holdWithALostGrant lets a Hold wait, and grants it the lock "l" after fault.
func holdWithALostGrant(ctx context.Context, t *testing.T, cl, other *testcluster.Client, fault func()) <-chan error {
	t.Helper()
	first := hold(t, other, "l", "first")
	done := make(chan error, 1)
	go func() {
		_, err := client.Hold(ctx, cl, "l", client.WithTTL(time.Hour))
		done <- err
	}()
	time.Sleep(time.Second)
	fault()
	give(t, other, first)
	time.Sleep(10 * time.Millisecond)
	return done
}

func wantFreeAfter(t *testing.T, other client.Client, d time.Duration) {
	t.Helper()
	time.Sleep(d)
	if owner := look(t, other, "l").OwnerID; owner != "" {
		t.Errorf("the lock is still held by %s", owner)
	}
}

func TestWithdrawalIsRepeatedWithoutRetries(t *testing.T) {
	eachMachine(t, func(t *testing.T, _ *testcluster.Cluster, cl, other *testcluster.Client) {
		cl.SetRetryPolicy(noRetries())
		ctx, cancel := context.WithCancel(t.Context())
		done := holdWithALostGrant(ctx, t, cl, other, cl.Cut)
		cancel()
		<-done
		time.Sleep(time.Second)
		cl.Mend()
		wantFreeAfter(t, other, 10*time.Second)
	})
}

func TestCloseWithdrawsALostGrant(t *testing.T) {
	eachMachine(t, func(t *testing.T, _ *testcluster.Cluster, cl, other *testcluster.Client) {
		done := holdWithALostGrant(t.Context(), t, cl, other, cl.DropAnswers)
		cl.Mend()
		_ = cl.Close()
		if err := <-done; !errors.Is(err, client.ErrClientClosed) || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("got %v, want ErrClientClosed and ErrOutcomeUnknown", err)
		}
		wantFreeAfter(t, other, 10*time.Second)
	})
}

// Between two leaders, a member knows of none. Its withdrawals must outlast that.
func TestMemberThatIsClosedDuringAHandOverLeavesNoGrant(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		old := c.Leader()
		successor, own := (old+1)%3, (old+2)%3
		member, other := c.Node(own), c.ClientOn(old)
		ctx, cancel := context.WithCancel(t.Context())
		first := hold(t, other, "l", "first")
		wait := waiting(ctx, member.Client(), client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", TTL: time.Hour})
		time.Sleep(time.Second)
		c.Cut(old, own) // the member does not hear of its grant
		give(t, other, first)
		c.Delay(old, successor, 20*time.Millisecond, 0)
		c.Delay(own, successor, 20*time.Millisecond, 0)
		closed := make(chan error)
		go func() {
			for name, _ := member.Leader(); name != ""; name, _ = member.Leader() {
				time.Sleep(time.Millisecond)
			}
			cancel()
			<-wait
			closed <- member.Close()
		}()
		c.TransferLeadership(successor)
		if err := <-closed; err != nil {
			t.Error(err)
		}
		c.Crash(own) // it only takes the closed member away
		c.Heal()
		wantFreeAfter(t, other, 10*time.Second)
	})
}

// lateToNotice is a context whose calls notice its end only after a moment, as on a busy machine.
type lateToNotice struct {
	context.Context
	noticed chan struct{}
}

func (c lateToNotice) Done() <-chan struct{} { return c.noticed }

func TestCloseWaitsForACancelledCallThatHasNotReturned(t *testing.T) {
	for _, request := range []string{"r", ""} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			leader, own := c.Leader(), follower(c)
			other := c.ClientOn(leader)
			first := hold(t, other, "l", "first")
			ctx, cancel := context.WithCancel(t.Context())
			late := lateToNotice{ctx, make(chan struct{})}
			wait := waiting(late, c.Node(own).Client(), client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: request, TTL: time.Hour})
			c.Delay(leader, own, 20*time.Millisecond, 0)
			give(t, other, first)
			cancel()
			time.AfterFunc(time.Millisecond, func() { close(late.noticed) })
			if err := c.Node(own).Close(); err != nil {
				t.Error(err)
			}
			<-wait
			c.Crash(own) // it only takes the closed member away
			wantFreeAfter(t, other, 10*time.Second)
		})
	}
}

// A plain call is not withdrawn. Its follower must stay until it has heard of the grant.
func TestFollowerThatIsClosedLeavesNoGrantOfACancelledPlainCall(t *testing.T) {
	for name, queued := range map[string]bool{"free lock": false, "from the queue": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				leader, own := c.Leader(), follower(c)
				member, other := c.Node(own), c.ClientOn(leader)
				c.Delay(leader, own, 20*time.Millisecond, 0) // the grant is on its way for so long
				var first *client.Lock
				if queued {
					first = hold(t, other, "l", "first")
				}
				ctx, cancel := context.WithCancel(t.Context())
				wait := waiting(ctx, member.Client(), client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
				if queued {
					time.Sleep(time.Second)
					give(t, other, first)
				}
				cancel()
				if o := <-wait; !errors.Is(o.Err, client.ErrOutcomeUnknown) {
					t.Fatalf("got %v, want ErrOutcomeUnknown", o.Err)
				}
				if err := member.Close(); err != nil {
					t.Error(err)
				}
				c.Crash(own) // it only takes the closed member away
				wantFreeAfter(t, other, 3*time.Second)
			})
		})
	}
}

// The leader must stay until its disk has written the grant. A single member has no hand-over to wait for.
func TestLeaderThatIsClosedLeavesNoGrantOfACancelledPlainCall(t *testing.T) {
	for name, queued := range map[string]bool{"free lock": false, "from the queue": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
				member := c.Node(0)
				cl := member.Client()
				ctx, cancel := context.WithCancel(t.Context())
				var first *client.Lock
				if queued {
					first = hold(t, cl, "l", "first")
				}
				c.DelayDisk(0, 20*time.Millisecond, 0)
				wait := waiting(ctx, cl, client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
				if queued {
					time.Sleep(50 * time.Millisecond)
					go func() { _, _ = cl.Release(t.Context(), releaseOf(first)) }() // the last look shows its outcome
					time.Sleep(time.Millisecond)
				}
				cancel()
				if o := <-wait; !errors.Is(o.Err, client.ErrOutcomeUnknown) {
					t.Fatalf("got %v, want ErrOutcomeUnknown", o.Err)
				}
				if err := member.Close(); err != nil {
					t.Error(err)
				}
				c.Crash(0) // it only takes the closed member away
				c.Restart(0)
				wantFreeAfter(t, c.Client(), 3*time.Second)
			})
		})
	}
}

// To a member, a remote call that is cancelled is a lost connection.
func TestFollowerThatIsClosedLeavesNoGrantOfARemoteCallerWhoHasGone(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, own := c.Leader(), follower(c)
		member, other := c.Node(own), c.ClientOn(leader)
		c.Delay(leader, own, 20*time.Millisecond, 0)
		first := hold(t, other, "l", "first")
		ctx, cancel := context.WithCancel(t.Context())
		wait := waiting(ctx, remote(t, c, nil, own), client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
		time.Sleep(time.Second)
		give(t, other, first)
		cancel()
		if o := <-wait; !errors.Is(o.Err, context.Canceled) {
			t.Fatalf("got %v, want context.Canceled", o.Err)
		}
		synctest.Wait() // the call has ended at the member, too
		if err := member.Close(); err != nil {
			t.Error(err)
		}
		c.Crash(own) // it only takes the closed member away
		wantFreeAfter(t, other, 3*time.Second)
	}, testcluster.WithGRPC())
}

// A follower reads the end of a grant that has waited, if the way has taken 1 % of its TTL. Its caller may be lost during that read.
func TestFollowerThatIsClosedLeavesNoGrantOfACallerLostAtTheLastStep(t *testing.T) {
	for range 5 { // Close races with the member's message to the leader
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			leader, own := c.Leader(), follower(c)
			member, other := c.Node(own), c.ClientOn(leader)
			c.Delay(own, leader, 60*time.Millisecond, 0) // the read takes so long
			first := hold(t, other, "l", "first")
			ctx, lose := context.WithCancelCause(t.Context())
			wait := waiting(ctx, member.Client(), client.AcquireRequest{LockID: "l", ClientID: "me", TTL: 5 * time.Second})
			time.Sleep(time.Second)
			give(t, other, first)
			time.Sleep(10 * time.Millisecond)
			lose(callctx.ErrConnectionLost)
			if o := <-wait; !errors.Is(o.Err, client.ErrOutcomeUnknown) {
				t.Fatalf("got %v, want ErrOutcomeUnknown", o.Err)
			}
			if err := member.Close(); err != nil {
				t.Error(err)
			}
			c.Crash(own) // it only takes the closed member away
			wantFreeAfter(t, other, 3*time.Second)
		})
	}
}
