package oteltrace

import (
	"context"
	"fmt"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/input"
)

// maxTraceState is how long the header tracestate may be. W3C asks for at least 512 bytes.
// A span that keeps a part of the header keeps all of its memory.
const maxTraceState = 2 << 10

// ServerOption makes a member continue the traces of its callers. Each call that
// carries a trace gets a span, named like "raftlock.RaftLock/Acquire". Calls without
// a trace, and calls of other services on the same server, get none.
// A tracestate of over 2 KiB is ignored.
//
// By default, any other option in embed.Config.ServerOptions disables the member's call stream (see
// embed.Config.Stream). This option leaves it enabled. A call that carries a trace is unary,
// because it needs its own headers.
func ServerOption(provider trace.TracerProvider) grpc.ServerOption {
	tracer := provider.Tracer(scope)
	return observer{grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if !strings.HasPrefix(info.FullMethod, "/raftlock.") || len(metadata.ValueFromIncomingContext(ctx, "traceparent")) == 0 {
			return handle(ctx, req)
		}
		md, _ := metadata.FromIncomingContext(ctx)
		if len(headers(md).Get("tracestate")) > maxTraceState {
			md.Delete("tracestate")
		}
		ctx = propagation.TraceContext{}.Extract(ctx, headers(md))
		ctx, span := tracer.Start(ctx, info.FullMethod[1:], trace.WithSpanKind(trace.SpanKindServer))
		defer span.End()
		if named, ok := req.(lockRequest); ok {
			// Nobody has checked the name yet, and the span outlives the call. So it gets a short copy.
			span.SetAttributes(lockKey.String(fmt.Sprintf("%.*s", input.MaxID, named.GetLockId())))
		}
		span.SetAttributes(attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.method", info.FullMethod[1:]))
		answer, err := handle(ctx, req)
		if err != nil {
			span.SetAttributes(attribute.String("error.type", code.Code(status.Code(err)).String()))
			span.SetStatus(codes.Error, err.Error())
		}
		return answer, err
	})}
}

// lockRequest is a generated request that names a lock.
type lockRequest interface{ GetLockId() string }

// observer is an option that need not see the calls on a stream.
type observer struct{ grpc.ServerOption }

var _ callstream.ObservingOption = observer{}

func (observer) AllowsStream() {}

// inject puts the span of ctx into the headers of the gRPC calls that are made with it.
func inject(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	md, ok := metadata.FromOutgoingContext(ctx) // a copy
	if !ok {
		md = metadata.MD{}
	}
	propagation.TraceContext{}.Inject(ctx, headers(md))
	return metadata.NewOutgoingContext(ctx, md)
}

// headers is gRPC's metadata as a propagation.TextMapCarrier.
type headers metadata.MD

func (h headers) Get(key string) string {
	if values := metadata.MD(h).Get(key); len(values) > 0 {
		return values[0]
	}
	return ""
}

func (h headers) Set(key, value string) { metadata.MD(h).Set(key, value) }

func (h headers) Keys() (keys []string) {
	for key := range h {
		keys = append(keys, key)
	}
	return keys
}
