package blackbox_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// doorman gives every right to calls with the header "pass", and notes the methods.
type doorman struct {
	mu    sync.Mutex
	asked []string
}

func (d *doorman) authorize(ctx context.Context, call access.Call) (access.Rights, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, call.Method)
	if len(metadata.ValueFromIncomingContext(ctx, "pass")) == 0 {
		return access.Rights{}, errors.New("secret reason")
	}
	return access.Rights{Identity: "root", Lock: []string{"*"}, Force: []string{"*"}, Administer: true}, nil
}

func (d *doorman) take() (asked []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	asked, d.asked = d.asked, nil
	return asked
}

// invoke calls any method, unary or stream, and reads its first answer.
func invoke(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return nil, err
	}
	_, _ = stream.SendMsg(request), stream.CloseSend() // RecvMsg tells what went wrong
	err = stream.RecvMsg(new(emptypb.Empty))
	header, _ := stream.Header()
	return metadata.Join(header, stream.Trailer()), err
}

// Whoever adds a method or a service to the server must give it a rule in package guard.
func TestEveryMethodHasARule(t *testing.T) {
	cluster := testcluster.New(t, 1)
	for name, serverOf := range map[string]func(*lockservice.Service) *grpc.Server{
		"the member's server": func(s *lockservice.Service) *grpc.Server {
			server := lockservice.NewServer(s, nil)
			s.RegisterStream(server)
			return server
		},
		"a host's server": func(s *lockservice.Service) *grpc.Server {
			server := grpc.NewServer()
			s.Register(server)
			return server
		},
	} {
		t.Run(name, func(t *testing.T) {
			door, cfg := &doorman{}, at(cluster, 0)
			cfg.Gate, cfg.Members = guard.NewGate(door.authorize, nil), &register{}
			server, listener := serverOf(lockservice.New(cfg)), bufconn.Listen(1<<16)
			var serving sync.WaitGroup
			serving.Go(func() { _ = server.Serve(listener) })
			defer serving.Wait()
			defer server.Stop()
			conn, err := grpc.NewClient("passthrough:///member", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			methods := 0
			for service, info := range server.GetServiceInfo() {
				for _, m := range info.Methods {
					methods++
					checkGuarded(t, conn, door, "/"+service+"/"+m.Name)
				}
			}
			if methods < 16 {
				t.Errorf("the server has only %d methods", methods)
			}
		})
	}
}

func checkGuarded(t *testing.T, conn *grpc.ClientConn, door *doorman, method string) {
	t.Helper()
	notUTF8 := wrapperspb.Bytes([]byte{0xff})
	foreign := metadata.AppendToOutgoingContext(within(t), lockservice.ClusterHeader, "another")
	for _, request := range []proto.Message{new(emptypb.Empty), notUTF8} {
		told, err := invoke(foreign, conn, method, request)
		want := "permission denied: this member does not accept the caller: its audit log says why"
		if st := status.Convert(err); st.Code() != codes.PermissionDenied || st.Message() != want {
			t.Errorf("%s answers an unknown caller with %v", method, err)
		}
		if len(told.Get(lockservice.ClusterHeader))+len(told.Get(lockservice.LeaderHeader)) > 0 {
			t.Errorf("%s tells an unknown caller %v", method, told)
		}
		if asked := door.take(); !slices.Equal(asked, []string{method}) {
			t.Errorf("for %s, Authorize was asked about %v", method, asked)
		}
	}
	_, err := invoke(metadata.AppendToOutgoingContext(within(t), "pass", "yes"), conn, method, new(emptypb.Empty))
	if status.Code(err) == codes.PermissionDenied {
		t.Errorf("a caller with all rights is refused: %v", err)
	}
	door.take()
}

// The wait was in the log, and can still win the lock for a moment.
func TestRevokedWaitHasAnUnknownOutcome(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOff, client.StreamOn} {
		withPort(t, func(t *testing.T, p *port) {
			var revoked atomic.Bool
			changed := make(chan struct{})
			p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
				if revoked.Load() {
					return access.Rights{Identity: "ada"}, nil
				}
				return access.Rights{Identity: "ada", Lock: []string{"*"}, Changed: changed}, nil
			}, nil)
			p.serve(true)
			c, local := p.dial(mode), p.cluster.Node(0).Client()
			if _, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder"}); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() {
				revoked.Store(true)
				close(changed)
			})
			_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
			if !errors.Is(err, client.ErrPermissionDenied) || !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("mode %d: the error is %v", mode, err)
			}
			if info, err := local.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.WaiterCount != 1 {
				t.Errorf("mode %d: the wait has left no trace: %+v, %v", mode, info, err)
			}
		})
	}
}

// acquireItem is an Acquire of the lock "a" with that many keys of metadata, of 4 bytes each.
func acquireItem(tag, keys int64) []byte {
	b := binary.AppendVarint([]byte{byte(callstream.Acquire)}, tag)
	b = binary.AppendVarint(append(b, 0, 2, 'a', 2, 'c', 0, 0, 0, 0, 0, 0, 0, 0), keys)
	for i := range keys {
		b = append(b, 4, byte(i/128), byte(i%128), 0)
	}
	return b
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Authorize may ask another service, and fail because the call has ended meanwhile.
func TestCallThatEndsInAuthorizeLeavesTheStreamOpen(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(ctx context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "slow" {
				<-ctx.Done()
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, ctx.Err()
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if _, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "slow", ClientID: "me"}); !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
		synctest.Wait()
		if got := p.cycle(t.Context(), c); got != 0 {
			t.Errorf("the stream has ended: %d unary calls", got)
		}
	})
}

// The stream ends, and its waits with it. That is no fault of the cluster.
func TestWaitOfARejectedCallerDoesNotBlameTheCluster(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "late" {
				return access.Rights{}, errors.New("the credentials have expired")
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}}, nil
		}, nil)
		p.serve(true)
		c := p.dial(client.StreamOn)
		if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder"}); err != nil {
			t.Fatal(err)
		}
		conn := p.connect()
		stream := callstream.Open(t.Context(), conn, func(*pb.Replies) error { return nil })
		synctest.Wait()
		wait := stream.Start(&callstream.Request{Kind: callstream.Acquire, LockID: "a", ClientID: "me", Wait: true})
		synctest.Wait()
		stream.Start(&callstream.Request{Kind: callstream.Acquire, LockID: "late", ClientID: "me"}).Wait(t.Context())
		wait.Wait(t.Context())
		if got := wait.Reply.Error; got.GetCode() != pb.ErrorCode_UNAVAILABLE || strings.Contains(got.GetMessage(), "lost the cluster") {
			t.Errorf("the wait ends with %v", got)
		}
	})
}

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
				if err := wire.Send(&pb.Requests{Items: items, Number: 1}); err != nil {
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
		"a call on a stream": onStream(func(wire pb.Calls_OpenClient) error {
			return wire.Send(&pb.Requests{Items: acquireItem(0, 0), Number: 1})
		}),
		"an idle stream": onStream(func(wire pb.Calls_OpenClient) error {
			<-time.After(2 * time.Second)
			return wire.CloseSend()
		}),
	} {
		t.Run(name, func(t *testing.T) {
			withPort(t, func(t *testing.T, p *port) {
				revoke := p.allowUntilRevoked(access.Rights{Identity: "ada", Lock: []string{"*"}}, errors.New("revoked"))
				p.cfg.Backend = stuckAcquires{p.cfg.Backend}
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
		if err := errors.Join(err, wire.Send(&pb.Requests{Items: acquireItem(0, 0), Number: 1})); err != nil {
			t.Fatal(err)
		}
		if got, err := wire.Recv(); got.GetLeader() == "" {
			t.Errorf("the answer is %v, %v", got, err)
		}
	})
}

// stuckAcquires is a client whose acquires wait until their context ends.
type stuckAcquires struct{ backend.Backend }

func (stuckAcquires) Acquire(ctx context.Context, by backend.Caller, _ *client.AcquireRequest) (*client.AcquireResult, error) {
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
				p.cfg.Backend, p.cfg.Members = stuckReleases{p.cfg.Backend}, &register{stuck: make(chan struct{}, 1)}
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
type stuckReleases struct{ backend.Backend }

func (stuckReleases) Release(ctx context.Context, by backend.Caller, _ *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A client that has waited reads how long its grant lasts. Acquires can use up the allowance
// for that read, but not the one for renewals.
func TestWaiterKeepsItsGrantWhileItsIdentityIsRateLimited(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{CallsPerSecond: 10}}, nil
		}, nil)
		p.serve(true)
		ctx, waiter, other := t.Context(), p.dial(client.StreamOn), p.dial(client.StreamOff)
		first, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "other"})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			done <- client.Do(ctx, waiter, "a", func(context.Context, int64) error {
				time.Sleep(5 * time.Second)
				return nil
			}, client.WithTTL(2*time.Second))
		}()
		time.Sleep(3 * time.Second) // longer than the TTL
		for range 20 {
			res, _ := other.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "third"})
			if code := res.Error.Code; code != pb.ErrorCode_LOCK_HELD && code != pb.ErrorCode_RATE_LIMITED {
				t.Fatalf("a try ends with %v", code)
			}
		}
		if _, err := other.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "other", Version: first.Lock.Version}); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
