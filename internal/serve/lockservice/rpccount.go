package lockservice

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
)

// rpcCounter counts the calls of one method. It costs much less than the interceptor of
// go-grpc-middleware, and also works on a server of the host.
type rpcCounter struct {
	service, method string

	mu struct {
		sync.Mutex
		started   uint64
		handled   [codes.Unauthenticated + 1]uint64
		durations metrics.Histogram
	}
}

// newRPCCounters returns a counter for each method. The list never changes.
func newRPCCounters() (list []*rpcCounter) {
	for _, desc := range []grpc.ServiceDesc{pb.RaftLock_ServiceDesc, pb.Members_ServiceDesc} {
		for _, method := range desc.Methods {
			list = append(list, &rpcCounter{service: desc.ServiceName, method: method.MethodName})
		}
	}
	return list
}

// counted returns handle with the counter of its method around it.
func (s *Service) counted(service, method string, handle grpc.MethodHandler) grpc.MethodHandler {
	c := s.counter(service, method)
	if c == nil {
		return handle
	}
	return func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		if s.cfg.Tunnel && backend.IsForwarded(ctx) {
			return handle(srv, ctx, decode, interceptor)
		}
		c.start()
		begun := s.clock.Now()
		answer, err := handle(srv, ctx, decode, interceptor)
		c.finish(status.Code(err), s.clock.Now().Sub(begun))
		return answer, err
	}
}

// counter is nil for a method that is not counted.
func (s *Service) counter(service, method string) *rpcCounter {
	for _, c := range s.rpcs {
		if c.service == service && c.method == method {
			return c
		}
	}
	return nil
}

func (c *rpcCounter) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.started++
}

func (c *rpcCounter) finish(code codes.Code, took time.Duration) {
	if code > codes.Unauthenticated { // a host's interceptor can return any number
		code = codes.Unknown
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.handled[code]++
	c.mu.durations.Observe(took)
}

func (c *rpcCounter) read() metrics.RPC {
	c.mu.Lock()
	defer c.mu.Unlock()
	rpc := metrics.RPC{Service: c.service, Method: c.method, Started: c.mu.started, Handled: map[string]uint64{}, Durations: c.mu.durations}
	for code, n := range c.mu.handled {
		if n > 0 || codes.Code(code) == codes.OK {
			rpc.Handled[codes.Code(code).String()] = n
		}
	}
	return rpc
}

// RPCs returns the counts of all methods.
func (s *Service) RPCs() []metrics.RPC {
	list := make([]metrics.RPC, len(s.rpcs))
	for i, c := range s.rpcs {
		list[i] = c.read()
	}
	return list
}
