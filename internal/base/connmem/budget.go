package connmem

import (
	"cmp"
	"compress/gzip"
	"io"
	"log/slog"
	"net"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// maxBudget is enough for 60 000 unary calls that wait.
	maxBudget = 1 << 30
	// quiet is how long the log says nothing after it has named a caller.
	quiet = time.Minute
)

// Budget is the memory that all connections of a server may take.
type Budget struct {
	limit int64
	what  string // what it counts, for the log
	log   *slog.Logger
	used  atomic.Int64

	handshakes *Budget // as large again

	unpackers sync.Pool // of *gzip.Reader

	mu      sync.Mutex // comes before the mutex of a conn
	conns   map[*conn]struct{}
	callers map[string]int // how many of conns each has
	logged  time.Time
}

// New returns a budget of 1 GiB, or of a quarter of memory or of GOMEMLIMIT if that is less.
// memory may be 0, and logger nil.
func New(memory int64, logger *slog.Logger) *Budget {
	sample := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(sample)
	return newBudget(int64(min(maxBudget, uint64(cmp.Or(memory/4, maxBudget)), sample[0].Value.Uint64()/4)), logger)
}

func newBudget(limit int64, logger *slog.Logger) *Budget {
	logger = cmp.Or(logger, slog.New(slog.DiscardHandler))
	return &Budget{
		limit: limit, what: "calls under way", log: logger, conns: map[*conn]struct{}{}, callers: map[string]int{},
		handshakes: &Budget{limit: limit, what: "TLS handshakes", log: logger, conns: map[*conn]struct{}{}, callers: map[string]int{}},
		unpackers:  sync.Pool{New: func() any { return new(gzip.Reader) }},
	}
}

// Watch returns plain, counted against the budget. plain carries HTTP/2 from its first byte.
// socket is the connection below TLS, which closes without waiting for the client.
// caller says whose connection it is.
func (b *Budget) Watch(plain net.Conn, socket io.Closer, caller string) Conn {
	return b.watch(plain, socket, caller, 0)
}

func (b *Budget) watch(plain net.Conn, socket io.Closer, caller string, chain int64) *conn {
	c := &conn{Conn: plain, socket: socket, caller: caller, chain: chain, budget: b, calls: map[uint32]*call{}}
	c.in.skip = len(http2.ClientPreface)
	c.fields = hpack.NewDecoder(headerTable, (*requests)(c).field)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns[c] = struct{}{}
	b.callers[caller]++
	return c
}

func (b *Budget) remove(c *conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.conns[c]; !ok {
		return
	}
	delete(b.conns, c)
	if b.callers[c.caller]--; b.callers[c.caller] <= 0 {
		delete(b.callers, c.caller)
	}
}

// share is what a connection had booked at one moment.
type share struct {
	conn     *conn
	cost     int64
	ofCaller int64 // what its caller takes once its larger connections are closed
}

// makeRoom closes connections until an eighth of the budget is free. With less, each
// read would have to look at all connections.
//
// It makes no room for what is booked meanwhile. It does not know whose that is, and would
// close the connections of others. The connection that books it calls makeRoom, too.
func (b *Budget) makeRoom() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Load() <= b.limit {
		return
	}
	shares, total := b.ranking()
	for _, first := range shares {
		if min(total, b.used.Load()) <= b.limit-b.limit/8 {
			return
		}
		total -= first.cost
		b.warn(first.conn.caller, first.ofCaller)
		first.conn.forget()
		_ = first.conn.socket.Close() // gRPC may have closed it
	}
}

// ranking returns all shares in the order in which they must go, and their sum. The caller has mu.
func (b *Budget) ranking() (shares []share, total int64) {
	shares = make([]share, 0, len(b.conns))
	for c := range b.conns {
		shares = append(shares, share{conn: c, cost: c.booked.Load()})
	}
	slices.SortFunc(shares, func(a, b share) int { return cmp.Compare(a.cost, b.cost) })
	sums := map[string]int64{}
	for i, s := range shares {
		sums[s.conn.caller] += s.cost
		shares[i].ofCaller = sums[s.conn.caller]
		total += s.cost
	}
	slices.SortFunc(shares, func(a, b share) int { return cmp.Compare(b.ofCaller, a.ofCaller) })
	return shares, total
}

// warn logs at most once a minute. The caller has mu.
func (b *Budget) warn(caller string, bytes int64) {
	if now := time.Now(); b.logged.IsZero() || now.Sub(b.logged) >= quiet {
		b.log.Warn("closing client connections: "+b.what+" use too much memory; check the client that uses the most",
			"client", caller, "bytes", bytes, "limit", b.limit)
		b.logged = now
	}
}
