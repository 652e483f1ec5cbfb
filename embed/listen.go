package embed

import (
	"context"
	"log/slog"
	"net"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/internal/base/dnswait"
	"github.com/raftlock/raftlock/internal/base/sockerr"
)

// listenFunc listens at host:port.
type listenFunc func(addr string) (net.Listener, error)

// listenWhenResolved returns a listenFunc that waits until DNS knows the host, or ctx ends.
func listenWhenResolved(ctx context.Context, log *slog.Logger) listenFunc {
	return func(addr string) (net.Listener, error) {
		return dnswait.Retry(ctx, log, func() (net.Listener, error) { return listenSoon(ctx, addr) })
	}
}

// listenSoon listens, and retries for half a second if the port is in use. A child process that
// the host is starting keeps a copy of each socket until it runs its program. So a port can
// outlive Close for a moment.
func listenSoon(ctx context.Context, addr string) (net.Listener, error) {
	const tries, pause = 25, 20 * time.Millisecond
	for try := 1; ; try++ {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if !sockerr.Is(err, syscall.EADDRINUSE) || try == tries {
			return listener, err
		}
		<-time.After(pause)
	}
}
