package lockservice_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// ended is how a wait came out.
type ended struct {
	answer *pb.AcquireResponse
	err    error
}

// wait stands in the queue of lock "a" until ctx ends.
func wait(ctx context.Context, rpc pb.RaftLockClient, id string, attempt int32) <-chan ended {
	out := make(chan ended, 1)
	go func() {
		answer, err := rpc.Acquire(ctx, &pb.AcquireRequest{
			LockId: "a", ClientId: id, RequestId: "r", Wait: true, Attempt: attempt, Ttl: durationpb.New(time.Hour),
		})
		out <- ended{answer, err}
	}()
	return out
}

// queue is who waits for lock "a".
func queue(t *testing.T, d *desk) (ids []string) {
	t.Helper()
	info := must(t, d.rpc.GetLockInfo, &pb.GetLockInfoRequest{LockId: "a", IncludeWaiters: true}).GetLockInfo()
	for _, w := range info.GetWaitersInfo() {
		ids = append(ids, w.GetClientId())
	}
	return ids
}

// awaitQueue waits until n wait.
func awaitQueue(t *testing.T, d *desk, n int) {
	t.Helper()
	for len(queue(t, d)) < n {
		time.Sleep(time.Millisecond)
	}
}

// line is a lock with a holder and two who wait, the first over its own desk.
func line(t *testing.T) (first, second *desk, token int64) {
	t.Helper()
	c := testcluster.New(t, 3)
	leader := c.Leader()
	first, second = openDesk(t, at(c, (leader+1)%3)), openDesk(t, at(c, (leader+2)%3))
	held := must(t, second.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "holder", Ttl: durationpb.New(time.Hour)})
	return first, second, held.GetLock().GetVersion()
}

// granted checks that a wait has got the lock.
func granted(t *testing.T, what string, w <-chan ended) {
	t.Helper()
	got := <-w
	if got.err != nil || !got.answer.GetAcquired() || got.answer.GetLock().GetRemaining().AsDuration() < 59*time.Minute {
		t.Errorf("%s: %v, %v", what, got.answer, got.err)
	}
}

// Whether a caller cancels, its connection breaks, or its deadline passes: its
// wait keeps its place, and its next attempt at another member takes it.
func TestLostCallersKeepTheirPlaces(t *testing.T) {
	for name, lose := range map[string]func(d *desk, cancel context.CancelFunc){
		"cancelled": func(_ *desk, cancel context.CancelFunc) { cancel() },
		"broken":    func(d *desk, _ context.CancelFunc) { _ = d.conn.Close() },
		"drained":   func(d *desk, _ context.CancelFunc) { _ = d.service.Drain(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, second, token := line(t)
				ctx, cancel := context.WithCancel(t.Context())
				lost := wait(ctx, first.rpc, "one", 1)
				awaitQueue(t, second, 1)
				behind := wait(t.Context(), second.rpc, "two", 1)
				awaitQueue(t, second, 2)
				lose(first, cancel)
				if got := <-lost; got.err == nil {
					t.Fatalf("the wait ends with %v", got.answer)
				} else if name == "drained" && (status.Code(got.err) != codes.Unavailable || detail(t, got.err).GetDetails()["outcome"] != "unknown") {
					t.Errorf("the wait ends with %v", got.err)
				}
				time.Sleep(time.Second)
				if got := queue(t, second); len(got) != 2 || got[0] != "one" {
					t.Errorf("a second later %v wait", got)
				}
				again := wait(t.Context(), second.rpc, "one", 2)
				time.Sleep(10 * time.Second) // longer than a place is kept
				must(t, second.rpc.Release, &pb.ReleaseRequest{LockId: "a", ClientId: "holder", Version: token})
				granted(t, "the claim", again)
				if got := queue(t, second); len(got) != 1 || got[0] != "two" {
					t.Errorf("afterwards %v wait", got)
				}
				must(t, second.rpc.CancelWait, &pb.CancelWaitRequest{LockId: "a", ClientId: "two", RequestId: "r"})
				if got := <-behind; got.err != nil || got.answer.GetError().GetCode() != pb.ErrorCode_NOT_WAITING {
					t.Errorf("the other: %v, %v", got.answer, got.err)
				}
				cancel()
			})
		})
	}
}

// The place of a caller who does not come back is given up, and the deadline of
// a call is answered as what it is.
func TestLostCallersLapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, _ := line(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := <-wait(ctx, first.rpc, "one", 1); status.Code(got.err) != codes.DeadlineExceeded {
			t.Errorf("the wait ends with %v, %v", got.answer, got.err)
		}
		time.Sleep(1900 * time.Millisecond)
		if got := queue(t, second); len(got) != 1 {
			t.Errorf("after 1.9 s %v wait", got)
		}
		time.Sleep(200 * time.Millisecond)
		if got := queue(t, second); len(got) != 0 {
			t.Errorf("after 2.1 s %v wait", got)
		}
	})
}

// A service that is drained refuses new calls, says so before anything else is
// closed, and lets who watches its health go.
func TestDrain(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one"})
	for range 2 {
		if err := d.service.Drain(within(t)); err != nil {
			t.Fatal(err)
		}
	}
	_, header, err := call(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one"})
	signed(t, c, header)
	if got := detail(t, err); status.Code(err) != codes.Unavailable || got.GetCode() != pb.ErrorCode_UNAVAILABLE || got.GetDetails()["outcome"] != "not_proposed" {
		t.Errorf("a call afterwards: %v", err)
	}
	if got := must(t, d.rpc.Health, &pb.HealthRequest{}); got.GetStatus() != pb.HealthStatus_NOT_SERVING {
		t.Errorf("health afterwards: %v", got)
	}
}

// Calls that run are waited for, as long as the caller of Drain does.
func TestDrainWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &fake{hang: make(chan struct{})}
		d := openDesk(t, lockservice.Config{Client: slow, Cluster: none, Leader: nobody})
		answered := make(chan error, 1)
		go func() {
			_, err := d.rpc.Release(t.Context(), &pb.ReleaseRequest{})
			answered <- err
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := d.service.Drain(ctx); err == nil {
			t.Error("drained while a call runs")
		}
		close(slow.hang)
		if err := d.service.Drain(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-answered; err != nil {
			t.Errorf("the call: %v", err)
		}
	})
}

// The leader makes a release and is lost before its answer comes. The member that
// was asked finds out: a client that repeats the call would be told that it does not
// hold the lock.
func TestReleaseThatLostItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		leader := c.Leader()
		asked := (leader + 1) % 3
		d, there := openDesk(t, at(c, asked)), openDesk(t, at(c, leader))
		held := must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one"}).GetLock()
		c.Cut(leader, asked) // its answers are lost
		type outcome struct {
			answer *pb.ReleaseResponse
			err    error
		}
		released := make(chan outcome, 1)
		go func() {
			answer, err := d.rpc.Release(t.Context(), &pb.ReleaseRequest{LockId: "a", ClientId: "one", Version: held.GetVersion()})
			released <- outcome{answer, err}
		}()
		time.Sleep(time.Second)
		if info := must(t, there.rpc.GetLockInfo, &pb.GetLockInfoRequest{LockId: "a"}).GetLockInfo(); info.GetOwnerId() != "" {
			t.Fatalf("it was not released: %v", info)
		}
		c.Heal()
		if got := <-released; got.err != nil || !got.answer.GetReleased() {
			t.Errorf("the release ends with %v, %v", got.answer, got.err)
		}
	})
}

// A member that is cut off from the others lets the waits of other clients go. This
// project's client finds out by itself.
func TestOtherClientsDoNotWaitAtAMemberThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		cutOff := (c.Leader() + 1) % 3
		d := openDesk(t, at(c, cutOff))
		must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "holder", Ttl: durationpb.New(time.Hour)})
		other := wait(context.WithValue(t.Context(), otherClient{}, true), d.rpc, "other", 0)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ours := wait(ctx, d.rpc, "ours", 1)
		time.Sleep(30 * time.Second) // both waits time out after a minute
		if len(other) > 0 {
			t.Errorf("the wait ends with %v", <-other)
		}
		c.Isolate(cutOff)
		time.Sleep(10 * time.Second)
		if len(other) == 0 || len(ours) > 0 {
			t.Fatalf("after 10 s the other client waits: %v, ours: %v", len(other) == 0, len(ours) == 0)
		}
		if got := <-other; status.Code(got.err) != codes.Unavailable || len(status.Convert(got.err).Details()) != 0 {
			t.Errorf("the wait ends with %v, %v", got.answer, got.err)
		}
		c.Heal()
	})
}

// A client of the original SDK has its deadline pass together with the wait, and then
// begins again, for minutes. It is told in time that the wait is over.
func TestOtherClientsAreToldInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		d := openDesk(t, at(c, 0))
		must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "holder", Ttl: durationpb.New(time.Hour)})
		for _, asked := range []time.Duration{0, 30 * time.Second} {
			ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), otherClient{}, true), 30*time.Second)
			defer cancel()
			answer, err := d.rpc.Acquire(ctx, &pb.AcquireRequest{
				LockId: "a", ClientId: "other", Wait: true, WaitTimeout: durationpb.New(asked),
			})
			if err != nil || answer.GetError().GetCode() != pb.ErrorCode_TIMEOUT || ctx.Err() != nil {
				t.Errorf("a wait of %v ends with %v, %v", asked, answer, err)
			}
		}
	})
}

// A wait of zero is the cluster's default, also where that is not a minute.
func TestOtherClientsGetTheDefaultWait(t *testing.T) {
	for _, tc := range []struct {
		limits         raftlock.Limits
		deadline, want time.Duration
	}{
		{raftlock.Limits{DefaultWait: 5 * time.Second}, 30 * time.Second, 5 * time.Second},
		{raftlock.Limits{DefaultWait: 5 * time.Second, MaxWait: 10 * time.Second}, 30 * time.Second, 5 * time.Second},
		{raftlock.Limits{DefaultWait: 5 * time.Minute}, 70 * time.Second, 70 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithLimits(tc.limits))
			cfg := at(c, 0)
			cfg.Client = c.Node(0).Client()
			d := openDesk(t, cfg)
			must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "holder", Ttl: durationpb.New(time.Hour)})
			ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), otherClient{}, true), tc.deadline)
			defer cancel()
			begun := time.Now()
			answer, err := d.rpc.Acquire(ctx, &pb.AcquireRequest{LockId: "a", ClientId: "other", Wait: true})
			if took := time.Since(begun); answer.GetError().GetCode() != pb.ErrorCode_TIMEOUT || took.Round(time.Second) != tc.want {
				t.Errorf("with %+v, the wait ends after %v with %v, %v", tc.limits, took, answer.GetError().GetCode(), err)
			}
		})
	}
}

// A deadline is in package time, however far the clock of a test's member has moved from that.
func TestOtherClientsAreToldInTimeByASkewedMember(t *testing.T) {
	for _, ppm := range []float64{-30_000, 30_000} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1)
			c.SkewRate(0, ppm)
			time.Sleep(20 * time.Second) // the clock moves by 0.6 s, as in 20 minutes at 500 ppm
			c.SkewRate(0, ppm/60)        // 500 ppm, as on a real machine
			cfg := at(c, 0)
			cfg.Client = c.Node(0).Client()
			d := openDesk(t, cfg)
			must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "holder", Ttl: durationpb.New(time.Hour)})
			ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), otherClient{}, true), 5*time.Second)
			defer cancel()
			begun := time.Now()
			answer, err := d.rpc.Acquire(ctx, &pb.AcquireRequest{LockId: "a", ClientId: "other", Wait: true})
			if took := time.Since(begun); answer.GetError().GetCode() != pb.ErrorCode_TIMEOUT || took.Round(time.Second) != 5*time.Second {
				t.Errorf("at %v ppm, the wait ends after %v with %v, %v", ppm, took, answer.GetError().GetCode(), err)
			}
		})
	}
}
