package blackbox_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// gRPC's health service tells what the member's health really is.
func TestHealthService(t *testing.T) {
	c := testcluster.New(t, 3)
	i := (c.Leader() + 1) % 3
	d := openDesk(t, at(c, i))
	health := healthpb.NewHealthClient(d.conn)
	is := func(want healthpb.HealthCheckResponse_ServingStatus) bool {
		for _, service := range []string{"", "raftlock.RaftLock"} {
			got, err := health.Check(within(t), &healthpb.HealthCheckRequest{Service: service})
			if err != nil {
				t.Fatalf("%q: %v", service, err)
			}
			if got.GetStatus() != want {
				return false
			}
		}
		return true
	}
	eventually(t, "it serves", func() bool { return is(healthpb.HealthCheckResponse_SERVING) })
	watch, err := health.Watch(within(t), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	turns := func(want healthpb.HealthCheckResponse_ServingStatus) {
		t.Helper()
		got, err := watch.Recv()
		if err != nil || got.GetStatus() != want {
			t.Fatalf("the watch says %v, %v, want %v", got, err, want)
		}
	}
	turns(healthpb.HealthCheckResponse_SERVING)
	c.Isolate(i)
	turns(healthpb.HealthCheckResponse_NOT_SERVING)
	list, err := health.List(within(t), &healthpb.HealthListRequest{})
	if err != nil || len(list.GetStatuses()) != 2 || list.GetStatuses()["raftlock.RaftLock"].GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("the list is %v, %v", list, err)
	}
	c.Heal()
	turns(healthpb.HealthCheckResponse_SERVING)

	if _, err := health.Check(within(t), &healthpb.HealthCheckRequest{Service: "none"}); status.Code(err) != codes.NotFound {
		t.Errorf("a service that is not there: %v", err)
	}
	watch, err = health.Watch(within(t), &healthpb.HealthCheckRequest{Service: "none"})
	if err != nil {
		t.Fatal(err)
	}
	turns(healthpb.HealthCheckResponse_SERVICE_UNKNOWN)
}

// countedHealth counts how often the member is asked.
type countedHealth struct {
	fake
	asked atomic.Int64
}

func (c *countedHealth) Health(context.Context, *client.HealthRequest) (*client.HealthStatus, error) {
	c.asked.Add(1)
	return &client.HealthStatus{Status: client.HealthStatusServing}, nil
}

// Many who watch cost the member no more than one, also when the first one goes.
func TestWatchersShareOneLook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const watchers, seconds = 20, 10
		member := &countedHealth{}
		d := openDesk(t, lockservice.Config{Backend: member, Cluster: none, Leader: nobody})
		health := healthpb.NewHealthClient(d.conn)
		first, leave := context.WithCancel(t.Context())
		for i := range watchers {
			ctx := t.Context()
			if i == 0 {
				ctx = first
			}
			stream, err := health.Watch(ctx, &healthpb.HealthCheckRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := stream.Recv(); err != nil || got.GetStatus() != healthpb.HealthCheckResponse_SERVING {
				t.Fatalf("%v, %v", got, err)
			}
		}
		time.Sleep(seconds / 2 * time.Second)
		leave()
		time.Sleep(seconds / 2 * time.Second)
		if got := member.asked.Load(); got < 5*seconds || got > 5*seconds+watchers+1 {
			t.Errorf("the member was asked %d times in %d s", got, seconds)
		}
	})
}

// A new watcher looks at the member at once, and may be the first to see a change. The one who
// looks for all must be told, too.
func TestWatcherHearsOfAChangeThatAnotherSawFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sick atomic.Bool
		problem := func() (string, bool) { return "", sick.Load() }
		d := openDesk(t, lockservice.Config{Backend: &countedHealth{}, Cluster: none, Leader: nobody, Problem: problem})
		var watchers []healthpb.Health_WatchClient
		for _, want := range []healthpb.HealthCheckResponse_ServingStatus{
			healthpb.HealthCheckResponse_SERVING, healthpb.HealthCheckResponse_NOT_SERVING, healthpb.HealthCheckResponse_SERVING,
		} {
			sick.Store(want == healthpb.HealthCheckResponse_NOT_SERVING)
			stream, err := healthpb.NewHealthClient(d.conn).Watch(within(t), &healthpb.HealthCheckRequest{})
			if err != nil {
				t.Fatal(err)
			}
			watchers = append(watchers, stream)
			for i, watcher := range watchers {
				if got, err := watcher.Recv(); err != nil || got.GetStatus() != want {
					t.Fatalf("watcher %d is told %v, %v, want %v", i, got, err, want)
				}
			}
			synctest.Wait()
		}
	})
}

func TestProblemOfTheHostIsAWarningUnlessItIsFatal(t *testing.T) {
	for fatal, want := range map[bool]string{false: "a certificate expires", true: ""} {
		synctest.Test(t, func(t *testing.T) {
			problem := func() (string, bool) { return "a certificate expires", fatal }
			d := openDesk(t, lockservice.Config{Backend: &countedHealth{}, Cluster: none, Leader: nobody, Problem: problem})
			got, err := pb.NewRaftLockClient(d.conn).Health(within(t), &pb.HealthRequest{})
			if err != nil || got.GetHealthInfo().GetWarning() != want || got.GetMessage() != "a certificate expires" {
				t.Errorf("fatal is %t, and the health is %v: %v", fatal, got, err)
			}
		})
	}
}

// stuckHealth is a member that does not answer once it is stuck.
type stuckHealth struct {
	fake
	stuck atomic.Bool
}

func (s *stuckHealth) Health(ctx context.Context, _ *client.HealthRequest) (*client.HealthStatus, error) {
	if s.stuck.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &client.HealthStatus{Status: client.HealthStatusServing}, nil
}

// Each of these watchers leaves before it has finished a look for the others.
func TestWatchersThatLeaveInTurnDoNotHideAChange(t *testing.T) {
	for name, pause := range map[string]time.Duration{"before the look": 150 * time.Millisecond, "during the look": 700 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				member := &stuckHealth{}
				health := healthpb.NewHealthClient(openDesk(t, lockservice.Config{Backend: member, Cluster: none, Leader: nobody}).conn)
				watch := func(ctx context.Context) healthpb.Health_WatchClient {
					stream, err := health.Watch(ctx, &healthpb.HealthCheckRequest{})
					if err == nil {
						_, err = stream.Recv()
					}
					if err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
					return stream
				}
				var left atomic.Int64
				const leaving = 20
				for i := range leaving {
					ctx, leave := context.WithCancel(t.Context())
					defer leave()
					watch(ctx)
					defer time.AfterFunc(time.Duration(i+1)*pause, func() { left.Add(1); leave() }).Stop()
				}
				stays := watch(t.Context())
				member.stuck.Store(true)
				if got, err := stays.Recv(); err != nil || got.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
					t.Fatalf("the watcher is told %v, %v", got, err)
				}
				if left.Load() == leaving {
					t.Error("the watcher is told only after all others have left")
				}
			})
		})
	}
}

// net/http cancels a request when its sender closes the sending half, as nc does. The sender
// still reads the answer.
func TestHealthHandlerAnswersAProbeThatHasClosedItsHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		d := openDesk(t, at(c, c.Leader()))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		answer := httptest.NewRecorder()
		d.service.HealthHandler().ServeHTTP(answer, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		if answer.Code != http.StatusOK {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

// stuck is a member whose loop is busy.
type stuck struct{ fake }

func (*stuck) Health(ctx context.Context, _ *client.HealthRequest) (*client.HealthStatus, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A probe keeps its headers while it waits. The port's limit counts only open connections.
func TestProbeEndsWhenThePortClosesItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := bufconn.Listen(1)
		port := connlimit.NewSide(pipes, nil)
		defer port.Close()
		go pipes.Dial()
		conn, err := port.Accept()
		if err != nil {
			t.Fatal(err)
		}
		const closedAfter = time.Millisecond
		time.AfterFunc(closedAfter, port.CloseConns)
		service := lockservice.New(lockservice.Config{Backend: &stuck{}, Cluster: none, Leader: nobody})
		ctx, begun := context.WithValue(t.Context(), http.LocalAddrContextKey, conn.LocalAddr()), time.Now()
		service.HealthHandler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		if kept := time.Since(begun); kept != closedAfter {
			t.Errorf("the probe is kept for %v, its connection for %v", kept, closedAfter)
		}
	})
}
