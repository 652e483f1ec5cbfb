package blackbox_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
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
		d := openDesk(t, lockservice.Config{Backend: slow, Cluster: none, Leader: nobody})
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

func TestPanicIsAnAnswer(t *testing.T) {
	var log bytes.Buffer
	d := openDesk(t, lockservice.Config{
		Backend: &fake{panics: true}, Cluster: none, Leader: nobody, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	for range 2 {
		_, _, err := call(t, d.rpc.Release, &pb.ReleaseRequest{LockId: "a", ClientId: "one"})
		if status.Code(err) != codes.Internal || detail(t, err).GetCode() != pb.ErrorCode_INTERNAL_ERROR {
			t.Errorf("a panic: %v", err)
		}
	}
	if err := d.service.Drain(within(t)); err != nil {
		t.Errorf("after a panic: %v", err)
	}
	if !strings.Contains(log.String(), "value=broken") || !strings.Contains(log.String(), "harness_test.go") {
		t.Errorf("the log does not say where: %s", log.String())
	}
}

// A panic of Authorize comes before all limits, so a stranger can repeat it without end.
func TestPanicsDoNotFloodTheLog(t *testing.T) {
	var log bytes.Buffer
	gate := guard.NewGate(func(context.Context, access.Call) (access.Rights, error) { panic("broken") }, nil)
	d := openDesk(t, lockservice.Config{
		Backend: &fake{}, Cluster: none, Leader: nobody, Gate: gate, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	const calls = 100
	for range calls {
		if _, _, err := call(t, d.rpc.Ping, &pb.PingRequest{}); status.Code(err) != codes.Internal {
			t.Fatalf("a panic: %v", err)
		}
	}
	if lines := strings.Count(log.String(), `level=ERROR msg="panic in a call"`); lines == 0 || lines > calls/2 {
		t.Errorf("%d panics have made %d lines", calls, lines)
	}
}

// An interceptor for timeouts runs the call on a goroutine of its own.
func TestPanicOnTheGoroutineOfAnInterceptorIsAnAnswer(t *testing.T) {
	gate := guard.NewGate(func(context.Context, access.Call) (access.Rights, error) { panic("broken") }, nil)
	aside := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (answer any, err error) {
		var running sync.WaitGroup
		running.Go(func() { answer, err = handle(ctx, req) })
		running.Wait()
		return answer, err
	}
	d := openDeskWith(t, lockservice.Config{Backend: &fake{}, Cluster: none, Leader: nobody, Gate: gate}, []grpc.ServerOption{grpc.UnaryInterceptor(aside)})
	if _, _, err := call(t, d.rpc.Ping, &pb.PingRequest{}); detail(t, err).GetCode() != pb.ErrorCode_INTERNAL_ERROR {
		t.Errorf("a panic: %v", err)
	}
}

// A call that is meant for another cluster changes nothing.
func TestCallForAnotherCluster(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	req := &pb.AcquireRequest{LockId: "a", ClientId: "one"}
	_, err := d.rpc.Acquire(metadata.AppendToOutgoingContext(within(t), lockservice.ClusterHeader, "other"), req)
	if got := detail(t, err); got.GetCode() != pb.ErrorCode_UNAVAILABLE || got.GetDetails()["outcome"] != "not_proposed" {
		t.Errorf("it ends with %v", err)
	}
	found := must(t, d.rpc.GetLocks, &pb.GetLocksRequest{}).GetLocks()
	if len(found) != 0 {
		t.Errorf("it has left %v", found)
	}
	if _, err := d.rpc.Acquire(metadata.AppendToOutgoingContext(within(t), lockservice.ClusterHeader, c.Node(0).ClusterID()), req); err != nil {
		t.Errorf("one for this cluster: %v", err)
	}
}

// A NOT_LEADER points at the leader that is known, and otherwise nowhere.
func TestNotLeaderPointsAtTheLeader(t *testing.T) {
	for _, leader := range []struct{ name, address string }{{"n2", "n2.example:7001"}, {"n2", ""}, {"", ""}} {
		locks := &fake{err: client.NewClientError("Release", client.ErrLeaderUnavailable, pb.ErrorCode_NOT_LEADER, map[string]string{"leader_address": "old:1"})}
		d := openDesk(t, lockservice.Config{
			Backend: locks, Cluster: none, Leader: func() (string, string) { return leader.name, leader.address },
		})
		_, _, err := call(t, d.rpc.Release, &pb.ReleaseRequest{LockId: "a", ClientId: "one"})
		if got := detail(t, err).GetDetails(); got["leader_address"] != leader.address || got["leader_id"] != leader.name {
			t.Errorf("%v: %v", leader, got)
		}
	}
}
