package connlimit

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/internal/base/sockerr"
)

// The pause after a failed accept doubles from minPause to maxPause.
const (
	minPause = 5 * time.Millisecond
	maxPause = time.Second
)

// Retry returns a listener whose Accept tries again when the system cannot accept a
// connection, for example because it lacks memory. A server would end at such an
// error. Retry takes the listener over, and closes it only once: a host's own listener may
// panic the second time. logger may be nil.
func Retry(listener net.Listener, logger *slog.Logger) net.Listener {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	closed := make(chan struct{})
	return &retrying{Listener: listener, log: logger, closed: closed, closeOnce: sync.OnceValue(func() error {
		close(closed)
		return listener.Close()
	})}
}

type retrying struct {
	net.Listener
	log       *slog.Logger
	closed    chan struct{}
	closeOnce func() error

	mu     sync.Mutex
	logged time.Time
}

func (l *retrying) Accept() (net.Conn, error) {
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		conn, err := l.Listener.Accept()
		if !mayPass(err) {
			return conn, err
		}
		l.warn(err)
		select {
		case <-time.After(pause):
		case <-l.closed:
			return nil, net.ErrClosed
		}
	}
}

func (l *retrying) Close() error { return l.closeOnce() }

// mayPass reports whether the next accept may work. All errors of the system may pass,
// except those that say the socket does not listen. Linux also reports the network
// errors of one connection here.
func mayPass(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && !sockerr.Is(errno, syscall.EBADF) && !sockerr.Is(errno, syscall.EINVAL) && !sockerr.Is(errno, syscall.ENOTSOCK)
}

// warn logs a failed accept, at most once a minute.
func (l *retrying) warn(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.logged.IsZero() || now.Sub(l.logged) >= quiet {
		l.log.Warn("failed to accept a connection, retrying; check this machine's memory and open files",
			"address", l.Addr(), "error", err)
		l.logged = now
	}
}
