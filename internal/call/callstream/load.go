package callstream

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/peer"
)

const (
	// maxWorkers and maxUnsentOfAll bound all streams of a server together. Beyond them,
	// calls are declined.
	maxWorkers     = 65_536
	maxUnsentOfAll = 64 << 20
	// The streams of one connection get a connectionShare-th of that. Otherwise one client
	// with many streams could force all others to make unary calls.
	connectionShare = 8
)

// load is what streams take of a server.
type load struct{ workers, unsent atomic.Int64 }

// connect counts a stream in, until disconnect is called.
func (s *Server) connect(ctx context.Context) (_ *load, disconnect func()) {
	var from any
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		from = p.Addr.String()
		if socket, ok := p.Addr.(*net.UnixAddr); ok {
			from = socket // all have the same name, but each connection has its own pointer
		}
	}
	return s.connections.Enter(from, func() *load { return new(load) })
}

func (x *session) countUnsent(bytes int) {
	x.server.unsent.Add(int64(bytes))
	x.conn.unsent.Add(int64(bytes))
}

func (x *session) tooMuchUnsent() bool {
	return x.server.unsent.Load() > maxUnsentOfAll || x.conn.unsent.Load() > maxUnsentOfAll/connectionShare
}

// countWorker counts a worker in, or out with a sign of -1. False means that there are too many.
func (x *session) countWorker(sign int64) bool {
	all, own := x.server.workers.Add(sign), x.conn.workers.Add(sign)
	hasRoom := x.countCalls(int(sign))
	return hasRoom && all <= maxWorkers && own <= maxWorkers/connectionShare
}

// countCalls reports whether there is room. See Server.CountCalls.
func (x *session) countCalls(n int) bool {
	return n == 0 || x.server.CountCalls == nil || x.server.CountCalls(x.base, int64(n))
}
