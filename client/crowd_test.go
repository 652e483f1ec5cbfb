package client_test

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
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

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
			if one, other := clock.Of(cl).Agenda(), clock.Of(cl).Agenda(); one != other {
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
