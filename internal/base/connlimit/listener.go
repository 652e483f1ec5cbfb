package connlimit

import (
	"container/list"
	"log/slog"
	"maps"
	"net"
	"runtime/metrics"
	"slices"
	"sync"
	"time"
)

const (
	// MaxOpen is how many connections of one listener may be open. An idle one
	// takes some 50 kB.
	MaxOpen = 32_768
	// connMemory is what a connection takes while it is in use.
	connMemory = 100 << 10
	// maxKept is how many files are kept for others than clients: a member has at
	// most 256 connections from peers, and some files of its log.
	maxKept = 512
	// A side port keeps at most maxSide connections, and a sideShare-th of the files.
	maxSide, sideShare = 512, 16
	// The headers of one HTTP request can take 1 MB. So a side port keeps one connection for each
	// sideMemory of GOMEMLIMIT. But it keeps minSide: the page alone may have 32 viewers.
	sideMemory, minSide = 8 << 20, 64
	// While clients have all their files, a side port may still have maxProbes connections, and a
	// probeShare-th of the files. A health probe that fails may restart the member.
	maxProbes, probeShare = 16, 64
	// quiet is how long the log says nothing after it has named a refusal.
	quiet = time.Minute
)

// files says how near a new connection's file is to the limit of the process. See filesRunLow.
type files struct {
	limit            uint64
	tight, low, last bool
}

// Listener accepts connections while there is room for them.
type Listener struct {
	net.Listener
	max    int
	log    *slog.Logger
	byHost bool
	side   bool
	// fitting is how many connections of a side port fit into the memory.
	fitting uint64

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
	memory := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(memory)
	l.side, l.fitting = true, min(max(memory[0].Value.Uint64()/sideMemory, minSide), maxSide)
	return l
}

func newListener(listener net.Listener, logger *slog.Logger, maxOpen int) *Listener {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	l := &Listener{Listener: Retry(listener, logger), max: maxOpen, log: logger, fitting: maxSide}
	l.mu.open = map[*Conn]struct{}{}
	l.mu.groups, l.mu.large = map[string]*list.List{}, map[string]*list.List{}
	return l
}

// Within allows only as many connections as fit into memory, unless that is 0. Call it before
// Accept. It returns l.
func (l *Listener) Within(memory int64) *Listener {
	if memory > 0 {
		l.max = int(min(int64(l.max), memory/connMemory))
	}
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
	open := slices.Collect(maps.Keys(l.mu.open))
	l.mu.Unlock()
	for _, c := range open {
		c.markGone()
		_ = CloseSocket(c.Conn) // its user may have closed it
	}
}

// refusal is a connection that has to go, and what the log says about it.
type refusal struct {
	conn net.Conn
	why  string
	more []any
}

// admit closes a connection and returns nil if there is no room for it. It returns only when
// the files of all refused connections are free. Otherwise slow closes could pile up.
func (l *Listener) admit(accepted net.Conn) *Conn {
	c, refusals := l.place(accepted)
	for _, r := range refusals {
		l.refuse(r)
	}
	return c
}

// place finds room for a connection. It returns those that have to go, which may include this one.
func (l *Listener) place(accepted net.Conn) (_ *Conn, refusals []refusal) {
	files := filesRunLow(accepted, l.Addr())
	l.mu.Lock()
	defer l.mu.Unlock()
	if files.tight || len(l.mu.open) >= l.max {
		refusals = l.makeRoom(l.mu.large, displaced, spared)
	}
	if l.side && !files.low && uint64(len(l.mu.open)) >= min(l.fitting, max(spared, files.limit/sideShare)) {
		refusals = append(refusals, l.makeRoom(l.mu.groups, 1, 0)...)
	}
	switch open := len(l.mu.open); {
	case files.last, files.low && (!l.side || uint64(open) >= min(maxProbes, files.limit/probeShare)):
		why := "this process is almost out of file descriptors: raise its limit (ulimit -n), or look for clients that open too many connections"
		return nil, append(refusals, refusal{accepted, why, []any{"file_limit", files.limit, "open_connections", open}})
	case open >= l.max:
		return nil, append(refusals, refusal{accepted, "too many are open: look for clients that open too many, or raise --memory if it is set", []any{"open_connections", open}})
	}
	c := &Conn{Conn: accepted, listener: l, gone: make(chan struct{})}
	c.markGone = sync.OnceFunc(func() { close(c.gone) })
	l.mu.open[c] = struct{}{}
	if l.byHost && !c.isWrapped() {
		c.join("from " + c.Host())
	}
	return c, refusals
}

// refuse closes a connection, and logs that at most once a minute. The caller must not have mu:
// the Close of a host's connection may be slow.
func (l *Listener) refuse(r refusal) {
	_ = CloseSocket(r.conn) // first: until then, RemoteAddr may wait for the client
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.refused++
	if now := time.Now(); l.mu.logged.IsZero() || now.Sub(l.mu.logged) >= quiet {
		l.log.Warn("rejected a client connection: "+r.why, append(r.more, "address", l.Addr(), "client", ClientAddr(r.conn.RemoteAddr()), "refused", l.mu.refused)...)
		l.mu.logged, l.mu.refused = now, 0
	}
}
