package connmem

import (
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// WriteBuffer is the size that gRPC's write buffer must have. gRPC writes that much at a time while it has more.
const WriteBuffer = 32 << 10

const (
	// catchUp is how long a writer that is not busy may take to empty its queue.
	catchUp = time.Second
	// maxClosing is how long TLS may take to tell the client that the connection ends.
	maxClosing = time.Second
	// headerTable is the size of the table with which HTTP/2 compresses headers.
	headerTable = 4 << 10
	// maxSettings is how many bytes of settings a client may send before it gets an answer.
	// That is 32 settings. HTTP/2 and gRPC define about ten.
	maxSettings = 32 * 6

	// Maps and buffers keep their largest size until the connection ends. slotCost is a call's
	// place in the maps. Each byte of headers beyond usualHeaders takes headerCopies bytes:
	// two decoders keep it, and an error may repeat it with escapes.
	slotCost                   = 128
	usualHeaders, headerCopies = 8 << 10, 12
)

// Conn is a connection whose cost counts against a budget.
type Conn interface {
	net.Conn
	// CountCalls counts calls in, or out if n is negative. It is for calls that have no frames
	// of their own, because they share a stream. It reports whether the connection is still open.
	CountCalls(n int64) (open bool)
	// HasRoom reports whether the server should take new work from this connection.
	HasRoom() bool
	// Limit is the size of the budget, in bytes.
	Limit() int64
}

// conn implements Conn.
type conn struct {
	net.Conn
	socket io.Closer
	caller string
	chain  int64 // what TLS keeps of the handshake, such as the client's certificates
	budget *Budget
	booked atomic.Int64 // in the budget; written under mu

	// queued is the cost of cancelled calls, and of frames that belong to no call. gRPC may keep
	// it in the queue of its writer, which a client blocks by not reading. It counts only
	// while the writer is busy: an idle one empties its queue without a write.
	// While the writer is idle, Read moves queued to older once per catchUp, and drops what was there.
	queued, older atomic.Int64
	busy          atomic.Bool

	mu      sync.Mutex
	closed  bool
	in, out frames
	fields  *hpack.Decoder
	// A call is open until its end is written, or until the client cancels it.
	calls   map[uint32]*call
	open    int64 // their cost, and that of CountCalls
	streams int64 // how many of them carry lock calls
	// fresh is like queued, but from the last read. gRPC may not have queued it yet. It always
	// counts: a cancelled call keeps its headers and its request until its goroutine has run.
	fresh  int64
	reset  int64     // the same for calls that the write under way resets
	aged   time.Time // when queued last became older
	latest uint32    // the stream whose headers are arriving
	block  int       // the bytes of these headers

	// unconfirmed has an RST_STREAM for each call that the server has reset. See confirmResets.
	unconfirmed []byte
	kept        int64 // what gRPC may keep of these calls

	settings int // the bytes of the client's settings since the server last answered any

	mostCalls, largestBlock int

	unmeasured []packedRequest // of the read under way; only Read uses it
	paced      int             // the open calls that pace does not wait for; only Read uses it
}

// packedRequest is a message that the host's compressor must unpack.
type packedRequest struct {
	id   uint32
	call *call
	body []byte
}

func (c *conn) Read(p []byte) (int, error) {
	c.mu.Lock()
	c.letCallsEnd(c.fresh)
	if !c.busy.Load() && c.queued.Load() > 0 && time.Since(c.aged) >= catchUp {
		c.older.Store(c.queued.Swap(0))
		c.aged = time.Now()
	}
	c.queued.Add(c.fresh)
	c.fresh = 0
	confirmed := c.confirmResets(p)
	c.lower()
	c.mu.Unlock()
	if confirmed > 0 {
		return confirmed, nil
	}
	n, err := c.Conn.Read(c.pace(p))
	if err := c.follow(&c.in, p[:n], (*requests)(c)); err != nil {
		return 0, err
	}
	if err := c.measureRequests(); err != nil {
		return 0, err
	}
	return n, err
}

// measureRequests books what the host's compressor makes of the last read. The compressor may be
// slow, so it runs without mu. The budget would wait for mu, and new connections for the budget.
func (c *conn) measureRequests() error {
	all := c.unmeasured
	c.unmeasured = nil
	for _, r := range all {
		if r.call.largest >= maxUnpacked { // no request can cost more; only Read changes largest
			continue
		}
		size := unpackedBy(r.call.compressor, r.body, maxUnpacked)
		if err := c.update(func() error {
			more := max(0, size-r.call.largest)
			if r.call.largest += more; c.calls[r.id] == r.call {
				c.open += more
			} else { // it has ended, but its handler may still unpack the request
				c.fresh += more
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// confirmResets fills p as if the client had reset the calls that the server has reset.
// A deadline can pass before gRPC's writer has heard of its call. The writer then keeps
// that call until the client resets it. The caller has mu.
func (c *conn) confirmResets(p []byte) int {
	if !c.in.atRest() {
		return 0
	}
	n := copy(p, c.unconfirmed) // if that cuts a frame, the next Read goes on with it
	if c.unconfirmed = c.unconfirmed[n:]; len(c.unconfirmed) == 0 {
		c.unconfirmed, c.kept = nil, 0
	}
	return n
}

func (c *conn) Write(p []byte) (int, error) {
	defer c.endResets()
	if len(p) < WriteBuffer { // the writer's queue is empty; after a wait for mu it may not be
		c.queued.Store(0)
		c.older.Store(0)
		defer c.busy.Store(false)
	}
	c.busy.Store(true)
	if err := c.follow(&c.out, p, (*answers)(c)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Write(p)
	if err != nil { // if this was its greeting, gRPC may close only the socket
		c.leave()
	}
	return n, err
}

func (c *conn) endResets() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reset > 0 {
		c.letCallsEnd(c.reset)
		c.reset = 0
		c.lower()
	}
}

// letCallsEnd yields the processor before a cost ends that may be a call's. So the goroutines
// of such calls run first, and cannot pile up uncounted. The caller has mu, which is unlocked meanwhile.
func (c *conn) letCallsEnd(cost int64) {
	if cost >= callCost {
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
}

// lower books the cost if it has fallen. The caller has mu.
func (c *conn) lower() { c.book(min(c.cost(), c.booked.Load())) }

func (c *conn) CountCalls(n int64) (open bool) {
	return c.update(func() error {
		c.open += n * callCost
		return nil
	}) == nil
}

// Close does not let TLS wait for the client. It would wait without end for one that has asked
// for new keys, and does not read. gRPC keeps the open calls until Close returns.
func (c *conn) Close() error {
	defer c.leave()
	limit := time.AfterFunc(maxClosing, func() { _ = c.socket.Close() }) // TLS may have closed it
	defer limit.Stop()
	return c.Conn.Close()
}

// leave takes the connection out of the budget.
func (c *conn) leave() {
	c.forget()
	c.budget.remove(c)
}

// follow books what bytes cost, before gRPC or the client gets them.
func (c *conn) follow(direction *frames, p []byte, to follower) error {
	return c.update(func() error { return direction.feed(p, to) })
}

// update books a change of the cost. It fails if the connection is closed, also by this change.
func (c *conn) update(change func() error) error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return net.ErrClosed
	}
	err := change()
	over := c.book(c.cost())
	c.mu.Unlock()
	if !over {
		return err
	}
	c.budget.makeRoom()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed { // nothing counts this change any more
		return net.ErrClosed
	}
	return err
}

// cost is what gRPC may keep for the connection. The caller has mu.
func (c *conn) cost() int64 {
	cost := c.chain + c.open + c.fresh + c.reset + int64(slotCost*c.mostCalls+headerCopies*max(0, c.largestBlock-usualHeaders))
	cost += c.kept + streamCost*max(0, c.streams-1)
	if c.busy.Load() {
		cost += c.older.Load() + c.queued.Load()
	}
	return cost
}

// book reports whether the budget is exceeded. The caller has mu.
func (c *conn) book(cost int64) (over bool) {
	more := cost - c.booked.Swap(cost)
	return c.budget.used.Add(more) > c.budget.limit && more > 0
}

// forget takes the cost out of the budget. No more bytes pass.
func (c *conn) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.book(0)
}

// change does something to a call, if it is open. The caller has mu.
func (c *conn) change(id uint32, do func(*call)) {
	if call := c.calls[id]; call != nil {
		c.open -= call.cost()
		do(call)
		c.open += call.cost()
	}
}

// end returns what a call has cost. The caller has mu.
func (c *conn) end(id uint32) int64 {
	call := c.calls[id]
	if call == nil {
		return 0
	}
	delete(c.calls, id)
	c.open -= call.cost()
	if call.stream {
		c.streams--
		return call.cost() + streamCost
	}
	return call.cost()
}

// requests follows what the client sends.
type requests conn

// errOrder is for frames that HTTP/2 forbids, and after which gRPC would read on. It would
// queue an answer for each. Or it would reset a stream that the client opens only afterwards,
// so that the call seems to have ended.
var errOrder = errors.New("an HTTP/2 frame is out of order")

// errSettings is for a flood of settings. gRPC's writer looks at every call for each of them. That
// starves the member. And the writer seems idle meanwhile, so nothing counts its queue.
var errSettings = errors.New("too many HTTP/2 settings wait for an answer")

func (r *requests) begin(f frame) error {
	c := (*conn)(r)
	if f.Type == http2.FrameHeaders && f.StreamID <= c.latest ||
		f.Type == http2.FrameWindowUpdate && f.StreamID > c.latest && f.increment == 0 {
		return errOrder
	}
	if f.Type == http2.FrameSettings {
		if c.settings += int(f.Length); c.settings > maxSettings {
			return errSettings
		}
	}
	switch f.Type {
	case http2.FrameHeaders:
		_ = c.fields.Close() // a new block begins; gRPC notices if the last one was cut short
		c.latest, c.calls[f.StreamID] = f.StreamID, new(call)
		c.open += callCost
		c.block, c.mostCalls = 0, max(c.mostCalls, len(c.calls))
	case http2.FrameData:
		if c.calls[f.StreamID] == nil { // gRPC drops it, but may queue an update of the window
			c.fresh += itemCost
		}
		c.change(f.StreamID, func(call *call) { call.data(f) })
	case http2.FrameRSTStream:
		c.fresh += itemCost + c.end(f.StreamID)
	default:
		c.fresh += itemCost + 2*int64(f.Length)
	}
	return nil
}

func (r *requests) body(f frame, p []byte) error {
	c := (*conn)(r)
	switch f.Type {
	case http2.FrameData:
		c.change(f.StreamID, func(call *call) {
			for _, body := range call.follow(p, &c.budget.unpackers) {
				c.unmeasured = append(c.unmeasured, packedRequest{f.StreamID, call, body})
			}
		})
	case http2.FrameHeaders, http2.FrameContinuation:
		c.block += len(p)
		c.largestBlock = max(c.largestBlock, c.block)
		// Headers are decoded, because one byte can stand for 4 KiB.
		if _, err := c.fields.Write(p); err != nil {
			return fmt.Errorf("decode HTTP/2 headers: %w", err)
		}
	}
	return nil
}

func (r *requests) field(f hpack.HeaderField) {
	c := (*conn)(r)
	c.change(c.latest, func(call *call) {
		call.header(f.Name, f.Value)
		if !call.stream && f.Name == ":path" && strings.HasSuffix(f.Value, "raftlock.Calls/Open") {
			call.stream = true
			c.streams++
		}
	})
}

// answers follows what the server sends.
type answers conn

func (a *answers) begin(f frame) error {
	c := (*conn)(a)
	switch {
	case f.Type == http2.FrameRSTStream && c.calls[f.StreamID] != nil:
		c.kept += keptCost + c.calls[f.StreamID].headers
		c.reset += c.end(f.StreamID)
		c.unconfirmed = appendReset(c.unconfirmed, f.StreamID)
	case f.Type == http2.FrameHeaders && f.Flags.Has(http2.FlagHeadersEndStream):
		c.end(f.StreamID)
	case f.Type == http2.FrameSettings && f.Flags.Has(http2.FlagSettingsAck):
		c.settings = 0
	case f.Type == http2.FrameWindowUpdate:
		c.change(f.StreamID, func(call *call) { call.backlog -= int64(f.increment) })
	}
	return nil
}

func (*answers) body(frame, []byte) error { return nil }
