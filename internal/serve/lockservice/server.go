package lockservice

import (
	"crypto/tls"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/raftlock/raftlock/internal/base/runqueue"
)

const (
	// maxReceived is how large a request may be for gRPC to take it at all: one
	// that is larger than allowed, but not much, gets an answer that says so.
	maxReceived = 2 * maxMessage
	// maxHeaders is how large the headers of a call may be. They are kept for as long as
	// it waits, and gRPC would take 16 MiB.
	maxHeaders = 64 << 10
	// opening is how long a connection may take until it speaks HTTP/2, over TLS if it has to.
	opening = 10 * time.Second
	// maxStreams is how many calls one connection may have under way. A client
	// that uses one connection for all waits on one: its releases must find a
	// place beside them, so that this is more than the longest queue.
	maxStreams = 16_384
	// window is how many bytes of one gRPC stream may be on their way. It is fixed, because
	// gRPC would send a ping after each call of a lone caller to estimate it.
	window = 256 << 10
	// guardedWindow replaces it with Authorize, which bounds what one caller can take. It is
	// the least that gRPC allows.
	guardedWindow = 64 << 10
	// readBuffer is kept by each connection, and most are idle. It holds dozens of lock calls, and
	// the rest of a larger frame is read past it. gRPC would take 32 KiB.
	readBuffer = 4 << 10

	// Callers in the field ping every 30 s, calls or not; more often than every
	// minPing is abuse.
	minPing = 5 * time.Second
	// ping is how often a silent connection is asked whether it lives, and
	// pingPatience how long it may take to say so: the waits of a caller that is
	// lost are not detached before.
	ping         = 10 * time.Second
	pingPatience = 5 * time.Second
)

// NewServer returns a gRPC server that serves the service, grpc.health.v1 and
// reflection. config is nil for a server without TLS. The options come after its
// own ones, and win. But they cannot set a codec or a compressor: see unread. Nor can they
// set the window of a stream: package connmem relies on it.
func NewServer(s *Service, config *tls.Config, options ...grpc.ServerOption) *grpc.Server {
	pings := keepalive.ServerParameters{Time: ping, Timeout: pingPatience}
	if s.cfg.Tunnel { // its peer stream notices silence, and allows for a busy process
		pings.Timeout += runqueue.MaxAllowance
	}
	own := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxReceived),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.ConnectionTimeout(opening),
		grpc.ReadBufferSize(readBuffer),
		grpc.StaticConnWindowSize(4 * window),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPing, PermitWithoutStream: true}),
		grpc.KeepaliveParams(pings),
	}
	if config != nil {
		own = append(own, grpc.Creds(credentials.NewTLS(config)))
	}
	streamWindow := int32(window)
	if !s.gate.AdmitsAll() {
		streamWindow = guardedWindow
	}
	fixed := []grpc.ServerOption{
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.ForceServerCodecV2(strictCodec{s.unread}),
		//lint:ignore SA1019 it undoes this option of a host, which keepPlain cannot turn off
		grpc.RPCCompressor(nil),
	}
	server := grpc.NewServer(slices.Concat(own, s.gate.ServerOptions(), options, fixed)...)
	s.register(server, true)
	s.registerDiagnostics(server, true)
	healthpb.RegisterHealthServer(guarded{server, s}, healthService{service: s})
	registerReflection(guarded{server, s})
	return server
}
