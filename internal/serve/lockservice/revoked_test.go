package lockservice_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

// allowUntilRevoked gives every caller the rights. After revoke, the port learns that they
// have changed: the caller is refused, or with a nil refusal keeps only its identity.
func (p *port) allowUntilRevoked(rights access.Rights, refusal error) (revoke func()) {
	changed := make(chan struct{})
	rights.Changed = changed
	p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
		select {
		case <-changed:
		default:
			return rights, nil
		}
		if refusal != nil {
			return access.Rights{}, refusal
		}
		return access.Rights{Identity: rights.Identity}, nil
	}, nil)
	return func() { close(changed) }
}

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

// A wait, or a stream without calls, can end long after it was admitted.
func TestLastAnswerToARevokedCallerHasNoLeader(t *testing.T) {
	onStream := func(send func(pb.Calls_OpenClient) error) func(context.Context, *grpc.ClientConn) (string, error) {
		return func(ctx context.Context, conn *grpc.ClientConn) (string, error) {
			wire, err := pb.NewCallsClient(conn).Open(ctx)
			if err != nil {
				return "", err
			}
			_, err = wire.Recv() // the greeting
			if err := errors.Join(err, send(wire)); err != nil {
				return "", err
			}
			last, err := wire.Recv()
			return last.GetLeader(), err
		}
	}
	for name, leaderOf := range map[string]func(context.Context, *grpc.ClientConn) (string, error){
		"a unary wait": func(ctx context.Context, conn *grpc.ClientConn) (string, error) {
			var header metadata.MD
			_, err := pb.NewRaftLockClient(conn).Acquire(ctx, &pb.AcquireRequest{LockId: "a", ClientId: "c", Wait: true}, grpc.Header(&header))
			if status.Code(err) != codes.PermissionDenied {
				return "", fmt.Errorf("want a refusal, got %w", err)
			}
			return strings.Join(header.Get(lockservice.LeaderHeader), ""), nil
		},
		"a call on a stream": onStream(func(wire pb.Calls_OpenClient) error { return wire.Send(&pb.Requests{Items: acquireItem(0, 0)}) }),
		"an idle stream": onStream(func(wire pb.Calls_OpenClient) error {
			<-time.After(2 * time.Second)
			return wire.CloseSend()
		}),
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				revoke := p.allowUntilRevoked(access.Rights{Identity: "ada", Lock: []string{"*"}}, errors.New("revoked"))
				p.cfg.Client = stuckAcquires{p.cfg.Client}
				p.serve(true)
				time.AfterFunc(time.Second, revoke)
				if leader, err := leaderOf(t.Context(), p.connect()); leader != "" || err != nil {
					t.Errorf("the answer names the leader %q; the error is %v", leader, err)
				}
			})
		})
	}
}

// A Go client follows the leader that its stream names.
func TestStreamNamesTheLeaderAfterAChangeOfThePolicy(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var changed atomic.Value
		changed.Store(make(chan struct{}))
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Changed: changed.Load().(chan struct{})}, nil
		}, nil)
		p.serve(true)
		wire, err := pb.NewCallsClient(p.connect()).Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = wire.Recv() // the greeting
		close(changed.Swap(make(chan struct{})).(chan struct{}))
		if err := errors.Join(err, wire.Send(&pb.Requests{Items: acquireItem(0, 0)})); err != nil {
			t.Fatal(err)
		}
		if got, err := wire.Recv(); got.GetLeader() == "" {
			t.Errorf("the answer is %v, %v", got, err)
		}
	})
}

// stuckAcquires is a client whose acquires wait until their context ends.
type stuckAcquires struct{ client.Client }

func (stuckAcquires) Acquire(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// The first request of a stream is admitted with the stream, but may come much later.
func TestFirstRequestOfARevokedStreamIsRefused(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		revoke := p.allowUntilRevoked(access.Rights{Identity: "ada"}, errors.New("revoked"))
		p.serve(true)
		conn := p.connect()
		wire, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		revoke()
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
				revoke := p.allowUntilRevoked(access.Rights{Identity: "ada", Force: []string{"*"}, Administer: true}, nil)
				p.cfg.Client, p.cfg.Members = stuckReleases{p.cfg.Client}, &register{stuck: make(chan struct{}, 1)}
				p.serve(true)
				time.AfterFunc(time.Second, revoke)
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
