package guard

import (
	"cmp"
	"context"
	"errors"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/pb"
)

const (
	// maxRequest is more than the largest valid request, which has about 13 kB.
	maxRequest = 16 << 10
	// maxOpenBytes bounds the open calls of one certificate at one member. Each counts as
	// maxRequest and its headers, so this is about 32 000 calls. Calls that may wait have as
	// much again. They can keep it for hours, and renewals must still find room.
	maxOpenBytes = 512 << 20
)

// ServerOptions bound the memory that one caller can take in a gRPC server. gRPC keeps a
// request until all of it has arrived, and Admit sees it only then. There are no options
// without Authorize.
func (g *Gate) ServerOptions() []grpc.ServerOption {
	if g.authorize == nil {
		return nil
	}
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxRequest),
		grpc.StaticConnWindowSize(1 << 20),
		grpc.StatsHandler(openCalls{g, maxOpenBytes}),
	}
}

// openCalls closes a connection whose caller has too many calls open.
type openCalls struct {
	gate  *Gate
	limit int64
}

// TagRPC implements stats.Handler. gRPC calls it when the headers have arrived.
func (o openCalls) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	c := caller{gate: o.gate, call: CallOf(ctx, short(info.FullMethodName), nil)}
	host, _, _ := net.SplitHostPort(c.call.From) // "" for a socket of this machine
	mayWait := c.call.Method == pb.RaftLock_Acquire_FullMethodName || c.call.Method == pb.RaftLock_GetLocks_FullMethodName ||
		c.call.Method == pb.Discovery_WatchVoters_FullMethodName
	ended, ok := o.gate.accounts.open(cmp.Or(c.call.Name(), host), mayWait, maxRequest+headerBytes(ctx), o.limit)
	if ok {
		context.AfterFunc(ctx, ended)
	} else if conn := connlimit.Of(ctx); conn != nil {
		c.refused(errors.New("too many calls are open: the connection is closed"))
		_ = conn.Close() // it may be closed already
	}
	return ctx
}

func headerBytes(ctx context.Context) (n int64) {
	headers, _ := metadata.FromIncomingContext(ctx)
	for key, values := range headers {
		for _, value := range values {
			n += int64(len(key) + len(value) + 32) // as HTTP/2 counts
		}
	}
	return n
}

func (openCalls) HandleRPC(context.Context, stats.RPCStats)   {}
func (openCalls) HandleConn(context.Context, stats.ConnStats) {}

func (openCalls) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
