package blackbox_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

func withVoters(gate *guard.Gate) lockservice.Config {
	return lockservice.Config{Backend: &fake{}, Cluster: none, Leader: nobody, Gate: gate, Voters: func() ([]string, <-chan struct{}) {
		return []string{"a:1"}, nil
	}}
}

func TestWatchOfVotersEndsAtItsLimitAndAtClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, begun, known := openDesk(t, withVoters(nil)), time.Now(), uint64(0)
		time.AfterFunc(21*time.Second, func() { _ = d.service.Drain(t.Context()) })
		for _, want := range []time.Duration{0, 20 * time.Second, 21 * time.Second, 21 * time.Second} {
			got := must(t, pb.NewDiscoveryClient(d.conn).WatchVoters, &pb.WatchVotersRequest{Fingerprint: known})
			if known = got.Fingerprint; time.Since(begun) != want || !slices.Equal(got.Addresses, []string{"a:1"}) || got.Closing != (want > 20*time.Second) {
				t.Errorf("%v after %v, want an answer after %v", got, time.Since(begun), want)
			}
		}
	})
}

func TestStrangersLearnNoVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantDenied := func(who string, d *desk, known uint64) {
			got, header, err := call(t, pb.NewDiscoveryClient(d.conn).WatchVoters, &pb.WatchVotersRequest{Fingerprint: known})
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("%s gets %v, %v, %v", who, got, header, err)
			}
		}
		revoked := make(chan struct{})
		d := openDesk(t, withVoters(guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if chans.IsClosed(revoked) {
				return access.Rights{}, errors.New("unknown")
			}
			return access.Rights{Identity: "billing", Changed: revoked}, nil
		}, nil)))
		first := must(t, pb.NewDiscoveryClient(d.conn).WatchVoters, &pb.WatchVotersRequest{})
		time.AfterFunc(time.Second, func() { close(revoked) })
		wantDenied("a caller that is revoked while it waits", d, first.Fingerprint)
		wantDenied("a stranger", d, 0)

		refuse := grpc.UnaryInterceptor(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
			return nil, status.Error(codes.PermissionDenied, "no token")
		})
		wantDenied("a caller that an interceptor refuses", openDeskWith(t, withVoters(nil), []grpc.ServerOption{refuse}), 0)
	})
}
