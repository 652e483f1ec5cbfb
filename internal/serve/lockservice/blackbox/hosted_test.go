package blackbox_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func TestIdleJobsDoNotHoldUpTheHostsGracefulStop(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{time.Hour: 3 * time.Second, time.Minute: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			d := &desk{tb: t, server: grpc.NewServer(), listener: bufconn.Listen(1 << 20)}
			lockservice.New(at(testcluster.New(t, 1), 0)).Register(d.server)
			go func() { _ = d.server.Serve(d.listener) }()
			rpc := pb.NewRaftLockClient(d.dial())
			ask := &pb.GetLocksRequest{After: must(t, rpc.GetLocks, &pb.GetLocksRequest{}).Revision, Wait: durationpb.New(wait)}
			begun, answered := time.Now(), make(chan error, 1)
			go func() {
				_, err := rpc.GetLocks(t.Context(), ask)
				answered <- err
			}()
			synctest.Wait()
			d.server.GracefulStop()
			if err, took := <-answered, time.Since(begun); err != nil || took < want || took > want+2*time.Second {
				t.Errorf("a wait of %v holds the server for %v, want %v; error %v", wait, took, want, err)
			}
		})
	}
}
