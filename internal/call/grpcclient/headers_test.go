package grpcclient_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// A caller may send its credentials as gRPC headers of its context. The calls that the
// client makes for that caller need them, too.

func withToken(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "token", "secret")
}

func hasToken(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, "token")) > 0
}

// guarded refuses calls without the token, and counts the others of one method.
func guarded(counted string, admitted *atomic.Int32, next script) script {
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		if !hasToken(ctx) {
			return nil, status.Error(codes.Unauthenticated, "no token")
		}
		if method == counted {
			admitted.Add(1)
		}
		return next(ctx, method, req)
	}
}

func TestAWithdrawalHasTheHeadersOfItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, admitted := newFleet(t), new(atomic.Int32)
		f.member(n1, guarded("CancelWait", admitted, waits))
		ctx, cancel := cancelAfter(time.Second/2, nil)(withToken(t.Context()))
		defer cancel()
		_, err := Hold(ctx, f.client(nil, n1), "l")
		synctest.Wait()
		if admitted.Load() != 1 {
			t.Errorf("after %v, the member has admitted %d such calls", err, admitted.Load())
		}
	})
}

func TestALateGrantIsReleasedWithTheHeadersOfItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, admitted := newFleet(t), new(atomic.Int32)
		f.member(n1, guarded("Release", admitted, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			switch req.(type) {
			case *pb.AcquireRequest:
				time.Sleep(grantedTTL)
			case *pb.RenewRequest: // it would save the grant
				return nil, status.Error(codes.Unavailable, "not now")
			}
			return yes(ctx, method, req)
		}))
		c := f.client(func(cfg *Config) { cfg.RequestTimeout = time.Hour }, n1)
		_, err := Hold(withToken(t.Context()), c, "l", NoWait())
		synctest.Wait()
		if !is(err, ErrLockLost) || admitted.Load() != 1 {
			t.Errorf("after %v, the member has admitted %d such calls", err, admitted.Load())
		}
	})
}

func TestPingsHaveTheHeadersOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		cutOff, other := f.member(n1, waits), f.member(n2, waits)
		for _, m := range []*fakeMember{cutOff, other} {
			m.onPing = func(ctx context.Context) (any, error) {
				if !hasToken(ctx) {
					return nil, status.Error(codes.Unauthenticated, "no token")
				}
				return &pb.PingResponse{HasLeader: m == other}, nil
			}
		}
		c := f.client(nil, n1, n2)
		ctx, cancel := context.WithCancel(withToken(t.Context()))
		defer cancel()
		c.Connect(ctx)
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		time.Sleep(3 * time.Second)
		if len(other.acquires()) != 1 {
			t.Error("the wait stays at a member without a leader")
		}
	})
}

type tokenKey struct{}

// tokenOfContext is gRPC credentials that take the token from a value of the call's context.
type tokenOfContext struct{}

func (tokenOfContext) RequireTransportSecurity() bool { return false }

func (tokenOfContext) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token, ok := ctx.Value(tokenKey{}).(string)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "no token")
	}
	return map[string]string{"token": token}, nil
}

// A ping needs the values of a wait's context, too. One that fails in this process is no answer.
func TestPingsHaveTheValuesOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, stop := newFleet(t), make(chan struct{})
		f.member(n1, waits)
		other := f.member(n2, waits)
		c := f.client(func(cfg *Config) {
			silencing(f, stop, n1)(cfg)
			cfg.DialOptions = append(cfg.DialOptions, grpc.WithPerRPCCredentials(tokenOfContext{}))
		}, n1, n2)
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), tokenKey{}, "secret"))
		defer cancel()
		c.Connect(ctx)
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		synctest.Wait()
		_, _ = c.GetLockInfo(t.Context(), &GetLockInfoRequest{LockID: "l"}) // it has no token, and is over at once
		close(stop)
		time.Sleep(pingInterval + pingPatience + time.Millisecond)
		if len(other.acquires()) != 1 {
			t.Error("the wait stays at a silent member")
		}
	})
}
