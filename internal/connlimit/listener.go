package connlimit

import (
	"log/slog"
	"net"
	"sync"
	"time"
)

const (
	// MaxOpen is how many connections of one listener may be open. An idle one
	// takes some 50 kB.
	MaxOpen = 32_768
	// maxKept is how many files are kept for others than clients: a member has at
	// most 256 connections from peers, and some files of its log.
	maxKept = 512
	// quiet is how long the log says nothing after it has named a refusal.
	quiet = time.Minute
)

// Listener accepts connections while there is room for them.
type Listener struct {
	net.Listener
	max int
	log *slog.Logger

	mu struct {
		sync.Mutex
		open    map[*conn]struct{}
		logged  time.Time
		refused int // since then
	}
}

// New limits the connections of a listener, which it takes over. It retries failed
// accepts, see Retry. logger may be nil.
func New(listener net.Listener, logger *slog.Logger) *Listener {
	return newListener(listener, logger, MaxOpen)
}

func newListener(listener net.Listener, logger *slog.Logger, maxOpen int) *Listener {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	l := &Listener{Listener: Retry(listener, logger), max: maxOpen, log: logger}
	l.mu.open = map[*conn]struct{}{}
	return l
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := l.admit(accepted); c != nil {
			return c, nil
		}
		_ = accepted.Close() // nothing was sent
	}
}

// CloseConns closes all connections that are open.
func (l *Listener) CloseConns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.mu.open {
		_ = c.Conn.Close() // its user may have closed it
	}
}

// admit returns nil if there is no room for a connection.
func (l *Listener) admit(accepted net.Conn) *conn {
	limit, low := filesRunLow(accepted)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch open := len(l.mu.open); {
	case low:
		l.refuse(accepted, "this process has few files left to open: raise its limit (ulimit -n), or look for clients that open too many connections",
			"file_limit", limit, "open_connections", open)
	case open >= l.max:
		l.refuse(accepted, "too many are open: look for clients that open too many", "open_connections", open)
	default:
		c := &conn{Conn: accepted, listener: l}
		l.mu.open[c] = struct{}{}
		return c
	}
	return nil
}

// refuse logs a refusal, at most once a minute. The caller has mu.
func (l *Listener) refuse(refused net.Conn, why string, more ...any) {
	l.mu.refused++
	if now := time.Now(); l.mu.logged.IsZero() || now.Sub(l.mu.logged) >= quiet {
		l.log.Warn("refuse a client connection: "+why, append(more, "client", refused.RemoteAddr(), "refused", l.mu.refused)...)
		l.mu.logged, l.mu.refused = now, 0
	}
}

// conn leaves its listener when it is closed.
type conn struct {
	net.Conn
	listener *Listener
}

func (c *conn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.mu.open, c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}
