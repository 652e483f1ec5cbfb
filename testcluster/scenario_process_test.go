package testcluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func TestWithRestartsReplacesAProcessThatFails(t *testing.T) {
	var exits atomic.Int32
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		s.OnRecovered(func() {
			if n := len(s.Processes()); n != 3 {
				t.Errorf("%d processes run", n)
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			err := client.Do(ctx, p.Client(), "leader", func(ctx context.Context, _ int64) error {
				return repeat(ctx, func() { _ = testcluster.Step(ctx) })
			})
			if ctx.Err() == nil {
				exits.Add(1)
			}
			return err
		})
	}, testcluster.WithRestarts(), testcluster.WithSeeds(1, 2))
	if exits.Load() == 0 {
		t.Error("no process has failed")
	}
}

// counterServer increments the counter at each call.
type counterServer struct {
	healthpb.UnimplementedHealthServer
	locks client.Client
	db    *database
	bug   bool
}

func (c counterServer) Check(ctx context.Context, _ *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	return new(healthpb.HealthCheckResponse), client.Do(ctx, c.locks, "counter", func(ctx context.Context, token int64) error {
		return c.db.increment(context.WithoutCancel(ctx), unless(c.bug, token), unless(c.bug, token))
	})
}

func callCounter(ctx context.Context, s *testcluster.Scenario, p *testcluster.Process) error {
	conn, err := grpc.NewClient("passthrough:///"+p.Addr(),
		grpc.WithContextDialer(s.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, new(healthpb.HealthCheckRequest))
	return err
}

func grpcScenario(bug bool) func(*testing.T, *testcluster.Scenario) {
	return func(t *testing.T, s *testcluster.Scenario) {
		db := new(database)
		register := func(server *grpc.Server, locks client.Client) {
			healthpb.RegisterHealthServer(server, counterServer{locks: locks, db: db, bug: bug})
		}
		s.Go(func(ctx context.Context) {
			for ; ctx.Err() == nil; time.Sleep(5 * time.Second) {
				for _, p := range s.Processes() {
					go callCounter(ctx, s, p) // a fault may fail it
				}
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			server := grpc.NewServer()
			register(server, p.Client())
			go server.Serve(p.Listener())
			<-ctx.Done()
			server.GracefulStop()
			return nil
		})
		_ = db.transact(t.Context(), 0, func() {
			if db.value != db.want {
				t.Errorf("%s: it is %d, want %d", corrupted, db.value, db.want)
			}
		})
	}
}

func TestGRPCHandlersHaveStepsAndFaults(t *testing.T) {
	testsize.FullOnly(t)
	skipUnderRace(t)
	testcluster.Explore(t, grpcScenario(false), testcluster.WithSeeds(1, 1))
	out, _ := exploreInChild(t, "grpc_bug", "default")
	wantOutput(t, out, corrupted, "STALE step")
}
