package lockservice_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/callstream"
	"github.com/raftlock/raftlock/internal/guard"
	"github.com/raftlock/raftlock/pb"
)

// A caller that is no longer accepted must not learn who leads, whatever it sends on its stream.
func TestRevokedStreamIsNotToldTheLeader(t *testing.T) {
	const cancel = byte(callstream.Renew) + 1
	for name, items := range map[string][]byte{
		"a call":                   acquireItem(0, 0),
		"a call that is cancelled": append(acquireItem(0, 0), cancel, 0),
		"a call that is too large": acquireItem(0, 100),
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				var revoked atomic.Bool
				p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
					if revoked.Load() {
						return access.Rights{}, errors.New("revoked")
					}
					return access.Rights{Identity: "ada"}, nil
				}, nil)
				p.serve(true)
				conn := p.connect()
				wire, err := pb.NewCallsClient(conn).Open(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if hello, err := wire.Recv(); hello.GetLeader() == "" {
					t.Fatalf("the greeting is %v, %v", hello, err)
				}
				revoked.Store(true)
				if err := wire.Send(&pb.Requests{Items: items}); err != nil {
					t.Fatal(err)
				}
				if got, err := wire.Recv(); err != nil || got.GetLeader() != "" || got.GetCluster() != "" {
					t.Errorf("the answer is %v, %v", got, err)
				}
			})
		})
	}
}

// The first request of a stream is admitted with the stream, but may come much later.
func TestFirstRequestOfARevokedStreamIsRefused(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var revoked atomic.Bool
		changed := make(chan struct{})
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if revoked.Load() {
				return access.Rights{}, errors.New("revoked")
			}
			return access.Rights{Identity: "ada", Changed: changed}, nil
		}, nil)
		p.serve(true)
		conn := p.connect()
		wire, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		revoked.Store(true)
		close(changed)
		synctest.Wait()
		list := &reflectionpb.ServerReflectionRequest_ListServices{}
		_ = wire.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: list}) // Recv tells why it fails
		if got, err := wire.Recv(); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the answer is %v, %v", got, err)
		}
	})
}

// These calls can wait long for a leader. They must not be made when it comes.
func TestRevokedOperatorLosesItsWaitingCalls(t *testing.T) {
	for name, send := range map[string]func(context.Context, *grpc.ClientConn) error{
		"a list of the members": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewMembersClient(conn).List(ctx, &pb.ListMembersRequest{})
			return err
		},
		"a change of the members": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewMembersClient(conn).Remove(ctx, &pb.RemoveMemberRequest{Name: "n2"})
			return err
		},
		"a forced release": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewRaftLockClient(conn).Release(ctx, &pb.ReleaseRequest{LockId: "a", ClientId: "c", Version: 1, Force: true})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				var revoked atomic.Bool
				changed := make(chan struct{})
				p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
					if revoked.Load() {
						return access.Rights{Identity: "ada"}, nil
					}
					return access.Rights{Identity: "ada", Force: []string{"*"}, Administer: true, Changed: changed}, nil
				}, nil)
				p.cfg.Client, p.cfg.Members = stuckReleases{p.cfg.Client}, &register{stuck: make(chan struct{}, 1)}
				p.serve(true)
				time.AfterFunc(time.Second, func() {
					revoked.Store(true)
					close(changed)
				})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if err := send(ctx, p.connect()); status.Code(err) != codes.PermissionDenied {
					t.Errorf("the error is %v", err)
				}
			})
		})
	}
}

// stuckReleases is a client whose releases wait until their context ends.
type stuckReleases struct{ client.Client }

func (stuckReleases) Release(ctx context.Context, _ *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
