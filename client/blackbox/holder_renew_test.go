package blackbox_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Renewals time out while the holder is cut off. A pause after each would use up the time that
// the last one needs for its commit.
func TestHoldOutlastsACutBesideSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		for i := range 3 {
			c.DelayDisk(i, 30*time.Millisecond, 0)
		}
		holder := c.Client()
		err := client.Do(t.Context(), holder, "a", func(context.Context, int64) error {
			time.Sleep(330 * time.Millisecond) // just before the first renewal
			holder.Cut()
			time.Sleep(490 * time.Millisecond)
			holder.Mend()
			time.Sleep(time.Second)
			return nil
		}, client.WithTTL(time.Second))
		if err != nil {
			t.Error(err)
		}
	})
}

// A deposed leader learns that its renewal was committed, but cannot tell the new end.
func TestRenewalWithoutItsEndIsUnknown(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			res, err := m.RaftLockClient.Renew(ctx, req)
			res.Lock.ExpiresAt = time.Now() // as a member answers then
			return res, err
		})
		is(t, "the renewal", handle.Renew(t.Context(), time.Hour), client.ErrOutcomeUnknown)
		equal(t, "IsHeld", handle.IsHeld(), true)
		time.Sleep(time.Second)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// A grant whose answer was late has less left. Its first renewal must not wait for a third of that.
func TestHoldWhoseGrantCameLateOutlastsACut(t *testing.T) {
	const ttl = 2 * time.Second
	for cut := time.Duration(0); cut < ttl/4; cut += ttl / 20 {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			holder := c.Client()
			m := newMachine(holder)
			m.mu.acquire = func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				defer time.Sleep(ttl * 59 / 100)
				return holder.Acquire(ctx, req)
			}
			h := mustHold(t, m, "a", client.WithTTL(ttl))
			c.DelayDisk(0, ttl/21, 0)
			time.Sleep(cut)
			holder.Cut()
			time.Sleep(ttl / 4)
			holder.Mend()
			time.Sleep(ttl)
			if err := h.Release(t.Context()); err != nil {
				t.Errorf("cut off after %v: %v", cut, err)
			}
		})
	}
}

// A renewal that has waited for a leader counts from before that. If the next one counted from
// the answer, too little would be left for another election.
func TestHoldIsRenewedEveryThirdAlthoughAnswersAreLate(t *testing.T) {
	const ttl = 9 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			defer time.Sleep(ttl / 5)
			return m.RaftLockClient.Renew(ctx, req)
		})
		begun := time.Now()
		h := mustHold(t, m, "a", client.WithTTL(ttl))
		time.Sleep(2*ttl - time.Second)
		_, renewals, _ := m.calls()
		equal(t, "the number of renewals", len(renewals), 5)
		for i, at := range renewals {
			equal(t, "a renewal's time", at.Sub(begun), time.Duration(i+1)*ttl/3)
		}
		is(t, "Release", h.Release(t.Context()), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// renewingWays are the functions that renew a lock while they call work.
func renewingWays(ttl time.Duration) map[string]func(context.Context, client.RaftLockClient, func(context.Context, int64) error) error {
	return map[string]func(context.Context, client.RaftLockClient, func(context.Context, int64) error) error{
		"Do": func(ctx context.Context, c client.RaftLockClient, work func(context.Context, int64) error) error {
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"RunWithLock": func(ctx context.Context, c client.RaftLockClient, work func(context.Context, int64) error) error {
			return client.RunWithLock(ctx, c, "a", "me", ttl, ttl/3, func(ctx context.Context) error { return work(ctx, 0) })
		},
	}
}

// A follower and a client over the network both count from when they sent the call. So a grant
// lacks the time of its call up to three times. Two thirds must still be left at each renewal.
func TestRenewalsMakeUpForWhatASlowGrantLacks(t *testing.T) {
	const ttl, took = 9 * time.Second, 900 * time.Millisecond
	for name, hold := range renewingWays(ttl) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			var end time.Time
			delay := func(lock *client.Lock) {
				lock.ExpiresAt = lock.ExpiresAt.Add(-2 * took)
				end = lock.ExpiresAt
				time.Sleep(took)
			}
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				delay(res.Lock)
				return res, err
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				if left := time.Until(end); left < ttl/3*2-ttl/100 {
					t.Errorf("%s renews with %v left", name, left)
				}
				res, err := m.RaftLockClient.Renew(ctx, req)
				if err == nil {
					delay(res.Lock)
				}
				return res, err
			})
			equal(t, "the error of "+name, hold(t.Context(), m, workFor(2*ttl)), nil)
			time.Sleep(ttl) // an answer may be on its way
		})
	}
}

// outageAtNextRenewal lets an outage of a quarter of the TTL begin with the next renewal.
// After it, writes are nearly as slow as WithTTL allows.
func outageAtNextRenewal(m *machine, ttl time.Duration) {
	over := sync.OnceValue(func() time.Time { return time.Now().Add(ttl / 4) })
	m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
		if time.Now().Before(over()) {
			return nil, client.ErrUnavailable
		}
		defer time.Sleep(ttl / 31)
		res, err := m.RaftLockClient.Renew(ctx, req)
		if err == nil {
			m.here(res.Lock)
		}
		return res, err
	})
}

// With WithWait, a swift call can return the grant of an earlier call whose answer was lost.
func TestRenewalMakesUpForALostAnswerOfAcquire(t *testing.T) {
	const ttl = 10 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			m.onAcquire(nil)
			_, err := m.RaftLockClient.Acquire(ctx, req)
			equal(t, "the first Acquire", err, nil)
			time.Sleep(ttl / 10 * 6)
			return nil, errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown)
		})
		outageAtNextRenewal(m, ttl)
		equal(t, "the error of Do", client.Do(t.Context(), m, "a", workFor(ttl), client.WithTTL(ttl), client.WithWait(time.Minute)), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// The monotonic clock does not show how long such a renewal took.
func TestRenewalMakesUpForASuspendDuringTheLastOne(t *testing.T) {
	const ttl = 10 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			outageAtNextRenewal(m, ttl)
			res, err := m.RaftLockClient.Renew(ctx, req)
			m.here(res.Lock)
			m.warp.Pause()
			time.Sleep(ttl / 10 * 6)
			m.warp.Wake()
			return res, err
		})
		equal(t, "the error of Do", client.Do(t.Context(), m, "a", workFor(2*ttl), client.WithTTL(ttl)), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// A renewal can wait for several writes. After an outage, each attempt has less time than
// that. A client in process has no endpoints whose timeouts would start a patient renewal.
func TestHolderInProcessWithSlowWritesOutlastsAnOutage(t *testing.T) {
	const ttl, write = 2 * time.Second, 2 * time.Second / 31
	for name, hold := range renewingWays(ttl) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			from := time.Now().Add(ttl/3 + 3*write) // just before the first answer
			until := from.Add(ttl / 4)
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				took := 3*write + write/2
				if time.Now().Before(until) { // the call is made again after the outage
					took += time.Until(until) + client.DefaultRetryPolicy().InitialBackoff
				}
				select {
				case <-time.After(took):
					return m.RaftLockClient.Renew(ctx, req)
				case <-ctx.Done():
					return nil, errors.Join(client.ErrTimeout, client.ErrOutcomeUnknown, ctx.Err())
				}
			})
			equal(t, "the error of "+name, hold(t.Context(), m, workFor(2*ttl)), nil)
		})
	}
}

// failsOnce is a client whose first renewal fails.
type failsOnce struct {
	*testcluster.Client
	failed atomic.Bool
}

func (c *failsOnce) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if !c.failed.Swap(true) {
		return nil, client.ErrUnavailable
	}
	return c.Client.Renew(ctx, req)
}

// A suspend leaves less time for a repeat than a quarter of the interval.
func TestHoldRepeatsAFailedRenewalAfterASuspend(t *testing.T) {
	const ttl = 30 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		own := c.Client()
		m := &failsOnce{Client: own}
		held := mustHold(t, m, "a", client.WithTTL(ttl))
		own.Pause()
		time.Sleep(ttl - time.Second)
		own.Wake()
		equal(t, "Err after the suspend", held.Err(), nil)
		time.Sleep(ttl)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// messages counts what a client sends: unary calls, and messages on its stream.
type messages struct{ sent atomic.Int64 }

func (m *messages) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			m.sent.Add(1)
			return invoke(ctx, method, req, reply, cc, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, cc, method, opts...)
			return countedStream{stream, m}, err
		}),
	}
}

type countedStream struct {
	grpc.ClientStream
	messages *messages
}

func (s countedStream) SendMsg(m any) error {
	s.messages.sent.Add(1)
	return s.ClientStream.SendMsg(m)
}

// labelledGoroutines counts the goroutines that have a label of package pprof. A goroutine
// inherits the labels of the one that starts it.
func labelledGoroutines(t *testing.T, label string) (n int) {
	t.Helper()
	synctest.Wait()
	var profile bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		t.Fatal(err)
	}
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if head, _, ok := strings.Cut(stack, " @ "); ok && strings.Contains(stack, strconv.Quote(label)) {
			count, err := strconv.Atoi(head[strings.LastIndex(head, "\n")+1:])
			if err != nil {
				t.Fatal(err)
			}
			n += count
		}
	}
	return n
}

// holdMany takes n locks in groups, with a pause after each group.
func holdMany(t *testing.T, c client.RaftLockClient, n, group int, pause time.Duration, opts ...client.HoldOption) []*client.Held {
	t.Helper()
	holds := make([]*client.Held, n)
	for first := 0; first < n; first += group {
		var calls sync.WaitGroup
		for i := first; i < first+group; i++ {
			calls.Go(func() {
				var err error
				if holds[i], err = client.Hold(t.Context(), c, fmt.Sprint("device-", i), opts...); err != nil {
					t.Error(err)
				}
			})
		}
		if calls.Wait(); t.Failed() {
			t.FailNow()
		}
		time.Sleep(pause)
	}
	return holds
}

// releaseMany releases holds, none of which may be lost.
func releaseMany(t *testing.T, holds []*client.Held) {
	t.Helper()
	var calls sync.WaitGroup
	for i, held := range holds {
		calls.Go(func() {
			if err := held.Release(t.Context()); err != nil {
				t.Error(err)
			}
		})
		if i%500 == 0 {
			calls.Wait()
		}
	}
	calls.Wait()
}

func TestManyHoldsShareATimerAndMessages(t *testing.T) {
	n := testsize.Raced(200, testsize.Pick(2000, 10_000))
	for name, pause := range map[string]time.Duration{"taken at once": 0, "taken over 10 s": 10 * time.Second / time.Duration(n/5)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg, sent := testcluster.New(t, 1, testcluster.WithGRPC()).ClientConfig(), new(messages)
				cfg.DialOptions = append(cfg.DialOptions, sent.options()...)
				remote, err := client.Dial(cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer remote.Close()
				releaseMany(t, holdMany(t, remote, 2, 1, time.Millisecond)) // opens the stream

				m := newMachine(remote)
				var holds []*client.Held
				pprof.Do(t.Context(), pprof.Labels("holds", ""), func(context.Context) { holds = holdMany(t, m, n, 5, pause) })
				const seconds = 31 // more than a TTL
				sent.sent.Store(0)
				time.Sleep(seconds * time.Second)
				goroutines := labelledGoroutines(t, "holds")
				rate, timers := sent.sent.Load()/seconds, m.warp.Timers()
				_, renewals, _ := m.calls()
				t.Logf("%d holds: %d timers, %d goroutines, %d messages a second, %d renewals", n, timers, goroutines, rate, len(renewals))
				// How many calls share a message depends on the scheduler, so the bound is generous.
				if timers != 1 || goroutines != 0 || rate > int64(max(20, n/100)) {
					t.Error("want one timer, no goroutine, and a few messages a second")
				}

				releaseMany(t, holds)
				if goroutines, timers := labelledGoroutines(t, "holds"), m.warp.Timers(); timers+goroutines != 0 {
					t.Errorf("%d timers and %d goroutines are left after the last hold", timers, goroutines)
				}
			})
		})
	}
}

func TestHoldsOfOneClientShareAnAgenda(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		remote, err := client.Dial(c.ClientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer remote.Close()
		for _, cl := range []client.Client{remote, c.Client()} {
			if one, other := clientenv.Clock(cl).Agenda(), clientenv.Clock(cl).Agenda(); one != other {
				t.Errorf("each hold of a %T has a timer of its own", cl)
			}
		}
	})
}

// More renewals hang than start in batches, and they ignore their contexts.
func TestBlockedRenewalsDelayNoOtherHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		const ttl = 3 * time.Second
		m, unblock := newMachine(c.Client()), make(chan struct{})
		defer close(unblock)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			if req.LockID != "healthy" {
				<-unblock
				return nil, unknown(context.Canceled)
			}
			return &client.RenewResult{Renewed: true}, nil
		})
		begun := time.Now()
		holds := holdMany(t, m, 1200, 100, 0, client.WithTTL(ttl))
		healthy, err := client.Hold(t.Context(), m, "healthy", client.WithTTL(300*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		var ends []<-chan struct{} // asking a hold would look at the clock: only the timer closes these
		for _, held := range holds {
			ends = append(ends, held.Done())
		}
		time.Sleep(time.Until(begun.Add(ttl - 50*time.Millisecond)))
		synctest.Wait()
		for i, end := range ends {
			select {
			case <-end:
			default:
				t.Fatalf("hold %d goes on after its local end", i)
			}
		}
		if err := holds[0].Err(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("a hold that was not renewed ended with %v", err)
		}
		if err := healthy.Err(); err != nil {
			t.Errorf("the hold whose renewals pass: %v", err)
		}
		_ = healthy.Release(t.Context()) // its renewals did not reach the cluster
	})
}
