package lockservice

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/serve/guard"
)

// admit asks the gate about a call. request is nil if the call has none.
// known is false for a caller that must learn nothing about the cluster.
func (s *Service) admit(ctx context.Context, method string, request any) (_ context.Context, known bool, err error) {
	ctx, err = s.gate.Admit(ctx, guard.CallOf(ctx, method, request))
	if err != nil {
		return nil, !errors.Is(err, guard.ErrUnknownCaller), statusOf(s.detailOf(err))
	}
	return ctx, true, nil
}

// serve runs a unary call: decode it, run the server's interceptors, ask the gate, check the
// cluster, run the method. The gate comes after the interceptors, so they can tell it who
// calls, and cannot change a request that it has checked. serve sets known as admit does.
//
// The interceptors see a broken request, too, as an empty one. Otherwise the gate would count
// it for a caller that they refuse.
func (s *Service) serve(ctx context.Context, name string, known *atomic.Bool, run runner, decode func(any) error, outer grpc.UnaryServerInterceptor) (any, error) {
	var broken error
	answer, err := run(ctx, func(v any) error {
		broken = decoder(decode)(v)
		if part, ok := v.(proto.Message); ok && broken != nil {
			proto.Reset(part)
		}
		return nil
	}, func(ctx context.Context, request any, info *grpc.UnaryServerInfo, method grpc.UnaryHandler) (any, error) {
		admitted := func(ctx context.Context, request any) (_ any, err error) {
			defer s.catch(&err) // an interceptor may call this on a goroutine of its own

			if broken != nil { // it counts as a call, and an unknown caller is told nothing about it
				refused := s.gate.Count(ctx, guard.CallOf(ctx, name, nil))
				if errors.Is(refused, guard.ErrUnknownCaller) {
					return nil, statusOf(s.detailOf(refused))
				}
				known.Store(true)
				return nil, broken
			}
			ctx, isKnown, err := s.admit(ctx, name, request)
			known.Store(isKnown)
			if err != nil {
				return nil, err
			}
			if err := s.checkCluster(ctx); err != nil {
				return nil, err
			}
			answer, err := method(ctx, request)
			known.Store(!wasRevoked(ctx, err))
			return answer, err
		}
		if outer == nil {
			return admitted(ctx, request)
		}
		return outer(ctx, request, info, admitted)
	})
	if broken != nil && err == nil { // an interceptor has answered the empty request
		return nil, broken
	}
	return answer, err
}

// wasRevoked reports whether an admitted call has ended because its caller lost the permission.
func wasRevoked(ctx context.Context, err error) bool {
	return chans.IsClosed(guard.Changed(ctx)) && status.Code(err) == codes.PermissionDenied
}

// runner is the generated handler of a method, bound to its server.
type runner func(context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error)

// wrapStream asks the gate about a stream, and ends the stream's context when the caller
// loses its permission.
func (s *Service) wrapStream(name string, handle grpc.StreamHandler) grpc.StreamHandler {
	return func(srv any, stream grpc.ServerStream) (err error) {
		defer s.catch(&err)
		ctx, _, err := s.admit(stream.Context(), name, nil)
		if err != nil {
			return err
		}
		ctx, stop := guard.WhileAllowed(ctx)
		defer stop()
		err = handle(srv, &admittedStream{ServerStream: stream, ctx: ctx, again: func() error {
			_, _, err := s.admit(stream.Context(), name, nil)
			return err
		}})
		if why := context.Cause(ctx); errors.Is(why, client.ErrPermissionDenied) {
			return statusOf(s.detailOf(why))
		}
		return err
	}
}

// maxStreamRequest is how large a request on a stream of reflection or health may be. Reflection
// takes quadratic time for a symbol, and nothing can stop it: 8 MiB would take minutes.
const maxStreamRequest = 1 << 10

// admittedStream counts each request after the first as another call.
type admittedStream struct {
	grpc.ServerStream
	ctx      context.Context
	again    func() error
	received bool
}

func (s *admittedStream) Context() context.Context { return s.ctx }

func (s *admittedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if request, ok := m.(proto.Message); ok {
		if err := whyBroken(request); err != nil {
			return err
		}
		if size := proto.Size(request); size > maxStreamRequest {
			return tooLarge(size, maxStreamRequest)
		}
	}
	if s.received {
		return s.again()
	}
	s.received = true
	return s.ctx.Err() // the caller may have lost its permission since the stream began
}

// guarded is a server at which every service gets the gate.
type guarded struct {
	*grpc.Server
	service *Service
}

// RegisterService implements grpc.ServiceRegistrar.
func (g guarded) RegisterService(desc *grpc.ServiceDesc, impl any) {
	g.Server.RegisterService(g.service.wrap(*desc, true), impl)
}
