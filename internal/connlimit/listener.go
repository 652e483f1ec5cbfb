package connlimit

import (
	"container/list"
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
	// A side port keeps at most maxSide connections, and a sideShare-th of the files. The
	// headers of one HTTP request can take 1 MB.
	maxSide, sideShare = 512, 16
	// quiet is how long the log says nothing after it has named a refusal.
	quiet = time.Minute
)

// Listener accepts connections while there is room for them.
type Listener struct {
	net.Listener
	max    int
	log    *slog.Logger
	byHost bool
	side   bool

	mu struct {
		sync.Mutex
		open    map[*Conn]struct{}
		groups  map[string]*list.List // of unclaimed connections, the oldest first
		large   map[string]*list.List // those of more than spared: a search of all would slow down each Accept
		logged  time.Time
		refused int // since then
	}
}

// New limits the connections of a listener, which it takes over. It retries failed
// accepts, see Retry. logger may be nil.
func New(listener net.Listener, logger *slog.Logger) *Listener {
	return newListener(listener, logger, MaxOpen)
}

// NewSide is New for a port beside the client port, such as that for health. The client port
// cannot close these connections when it needs their files, so there may be only a few.
// Beyond those, a new connection displaces the oldest one of the host that has most.
func NewSide(listener net.Listener, logger *slog.Logger) *Listener {
	l := New(listener, logger).GroupByHost()
	l.side = true
	return l
}

func newListener(listener net.Listener, logger *slog.Logger, maxOpen int) *Listener {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	l := &Listener{Listener: Retry(listener, logger), max: maxOpen, log: logger}
	l.mu.open = map[*Conn]struct{}{}
	l.mu.groups, l.mu.large = map[string]*list.List{}, map[string]*list.List{}
	return l
}

// GroupByHost puts each new connection into the group of its host: see Conn.Group. Call it
// before Accept. It returns l. A wrapped connection joins that group only in Conn.FindHost.
func (l *Listener) GroupByHost() *Listener {
	l.byHost = true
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
	}
}

// CloseConns closes all connections that are open.
func (l *Listener) CloseConns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.mu.open {
		c.markGone()
		_ = closeSocket(c.Conn) // its user may have closed it
	}
}

// admit closes a connection and returns nil if there is no room for it.
func (l *Listener) admit(accepted net.Conn) *Conn {
	limit, tight, low := filesRunLow(accepted, l.Addr())
	l.mu.Lock()
	defer l.mu.Unlock()
	if tight || len(l.mu.open) >= l.max {
		l.makeRoom(l.mu.large, displaced, spared)
	}
	if l.side && !low && uint64(len(l.mu.open)) >= min(maxSide, max(spared, limit/sideShare)) {
		l.makeRoom(l.mu.groups, 1, 0)
	}
	switch open := len(l.mu.open); {
	case low:
		l.refuse(accepted, "this process has few files left to open: raise its limit (ulimit -n), or look for clients that open too many connections",
			"file_limit", limit, "open_connections", open)
	case open >= l.max:
		l.refuse(accepted, "too many are open: look for clients that open too many", "open_connections", open)
	default:
		c := &Conn{Conn: accepted, listener: l, gone: make(chan struct{})}
		c.markGone = sync.OnceFunc(func() { close(c.gone) })
		l.mu.open[c] = struct{}{}
		if l.byHost && !c.isWrapped() {
			c.join("from " + c.Host())
		}
		return c
	}
	return nil
}

// refuse closes a connection, and logs that at most once a minute. The caller has mu.
func (l *Listener) refuse(refused net.Conn, why string, more ...any) {
	_ = closeSocket(refused) // first: until then, RemoteAddr may wait for the client
	l.mu.refused++
	if now := time.Now(); l.mu.logged.IsZero() || now.Sub(l.mu.logged) >= quiet {
		l.log.Warn("refuse a client connection: "+why, append(more, "address", l.Addr(), "client", ClientAddr(refused.RemoteAddr()), "refused", l.mu.refused)...)
		l.mu.logged, l.mu.refused = now, 0
	}
}
