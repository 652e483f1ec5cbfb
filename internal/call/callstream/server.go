package callstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/inflight"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/pb"
)

const (
	// A stream ends when its client takes longer than sendLimit to make room for one message.
	// The unsent bytes say nothing about the client: a whole window of replies can come at once.
	sendLimit = 10 * time.Second
	// penalty is how long a stream that broke a rule stays open without being read. It
	// slows down a client that opens the next one at once.
	penalty = time.Second
	// idleLimit is how long a worker stays without a call, at least.
	idleLimit = time.Second
	// maxOversized is how many calls with too much metadata a stream may have in its life. Their
	// replies are tiny. gRPC would keep thousands for a client that does not read, outside the budget.
	maxOversized = 64
)

// Handler makes the calls of one stream. Its methods are called concurrently.
type Handler interface {
	// Call makes a call and returns its reply. It may block, but must not panic or keep
	// ctx or req. If ctx ends, its cause is callctx.ErrConnectionLost. After the caller's
	// deadline, the cause is also context.DeadlineExceeded. ctx has a callctx.Relay.
	Call(ctx context.Context, req *Request) Reply
	// Headers returns the id of the cluster and the address of its leader. It must not block.
	Headers() (cluster, leader string)
}

// Member is the part of backend.Backend that concerns all streams. Its methods must not block.
type Member interface {
	// BeginBurst is called when the calls of a message begin to start, and end when all have started.
	// Bursts may overlap.
	BeginBurst() (end func())
	IsOverloaded() bool
}

// ServerWire carries the messages of one stream, as pb.Calls_OpenServer does. Recv returns io.EOF only if
// the client still reads. When Serve has returned, the context must end, and the other methods must return.
type ServerWire interface {
	Context() context.Context
	Send(*pb.Replies) error
	Recv() (*pb.Requests, error)
}

// Server is the member's end of all streams.
type Server struct {
	Clock  clock.Clock
	Member Member
	// CountCalls, unless it is nil, counts the memory of n calls for the stream with this context.
	// A negative n counts it out. A worker counts as a call, and so does a full message of replies.
	// False declines the call of a new worker; that worker is counted out, too.
	CountCalls func(stream context.Context, n int64) bool

	load   // of all streams
	active activeClients

	connections inflight.Keyed[any, *load] // by the client's address
}

// session is one stream. The reader never waits for a call or for the writer, so a renewal
// never stands behind a wait.
type session struct {
	server  *Server
	conn    *load
	wire    ServerWire
	handler Handler
	base    context.Context // has the values of the stream, and does not end
	wake    chan struct{}   // there is something to send
	hired   chan struct{}   // there is a new worker
	ended   chan error      // takes the first reason to end
	working sync.WaitGroup

	// These belong to the reader.
	cancels   int       // how many the client may still send
	oversized int       // see maxOversized
	counted   time.Time // see activeClients.add

	mu struct {
		sync.Mutex
		leaving, closed bool
		out             outbox
		open            tags    // the writer has not taken their replies yet
		replied         []int32 // the tags in out
		waited          []int64 // of the grants in out; see pb.Replies
		answers         bool    // out has a reply that is not Declined
		busy            map[int32]*worker
		idle            []*worker
		unneeded        int // the least len(idle) since the last trim
	}
}

// tags is a set.
type tags [2 * window / 64]uint64

func (t *tags) has(tag int32) bool { return t[tag/64]&(1<<(tag%64)) != 0 }
func (t *tags) add(tag int32)      { t[tag/64] |= 1 << (tag % 64) }
func (t *tags) remove(tag int32)   { t[tag/64] &^= 1 << (tag % 64) }

// violation is a rule that the client has broken.
type violation struct{ error }

// Serve serves a stream until it breaks, leave is closed, or the client closes its side. In the last
// two cases it ends the waits, declines new calls, and returns when the other calls have their replies.
func (s *Server) Serve(wire ServerWire, handler Handler, leave <-chan struct{}) error {
	conn, disconnect := s.connect(wire.Context())
	defer disconnect()
	x := &session{
		server: s, conn: conn, wire: wire, handler: handler, base: context.WithoutCancel(wire.Context()),
		wake: make(chan struct{}, 1), hired: make(chan struct{}, 1), ended: make(chan error, 1),
	}
	x.mu.busy = map[int32]*worker{}
	// gRPC unblocks these two only after this function has returned.
	go func() {
		if err := x.read(); errors.Is(err, io.EOF) {
			x.leave() // the writer ends the stream after the last reply
		} else {
			x.end(err)
		}
	}()
	go func() { x.end(x.write()) }()
	err := x.supervise(leave)
	x.close()
	if _, ok := errors.AsType[violation](err); !ok {
		return err
	}
	s.Clock.SleepUnless(wire.Context(), penalty, leave)
	return status.Errorf(codes.InvalidArgument, "stream protocol violation: %v", err)
}

func (x *session) end(why error) {
	select {
	case x.ended <- why:
	default:
	}
}

// supervise returns why the stream ends. An idle stream has no timer.
func (x *session) supervise(leave <-chan struct{}) error {
	trim := x.server.Clock.NewTimer(idleLimit)
	defer trim.Stop()
	for trimming := true; ; {
		select {
		case err := <-x.ended:
			return err
		case <-leave:
			leave = nil
			x.leave()
		case <-x.hired:
			if !trimming {
				trimming = true
				trim.Reset(idleLimit)
			}
		case <-trim.C:
			if trimming = x.trim(); trimming {
				trim.Reset(idleLimit)
			}
		}
	}
}

func (x *session) leave() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.leaving = true
	for _, w := range x.mu.busy {
		if w.req.Wait {
			w.lose()
		}
	}
	chans.Signal(x.wake)
}

// close ends all calls as calls whose connection is lost, and waits for the workers.
func (x *session) close() {
	x.mu.Lock()
	x.mu.closed = true
	for _, w := range x.mu.busy {
		w.lose()
	}
	x.dismiss(len(x.mu.idle))
	x.countUnsent(-x.mu.out.bytes)
	x.countCalls(-len(x.mu.out.full))
	x.mu.out = outbox{}
	x.mu.Unlock()
	x.working.Wait()
}

func (x *session) read() error {
	var received counter
	for {
		frame, err := x.wire.Recv()
		if err != nil {
			return err
		}
		if err := received.check(frame.GetNumber()); err != nil {
			return violation{err}
		}
		if size := len(frame.GetItems()); size == 0 || size > maxFrame {
			return violation{fmt.Errorf("a message has %d bytes of items", size)}
		}
		if err := x.dispatch(frame); err != nil {
			return err
		}
	}
}

// dispatch starts the calls of a message, as one burst.
func (x *session) dispatch(frame *pb.Requests) error {
	b := &burst{end: x.server.Member.BeginBurst()}
	b.starting.Add(1)
	defer b.started()
	acquires := false
	const atOnce = 32 // under one lock
	var requestRoom [atOnce]Request
	var workerRoom [atOnce]*worker
	for d := (decoder{rest: frame.GetItems()}); len(d.rest) > 0; {
		requests := requestRoom[:0]
		for len(d.rest) > 0 && len(requests) < atOnce {
			requests = append(requests, d.request())
			if req := &requests[len(requests)-1]; req.Kind == Acquire {
				req.Asker, req.wantsQueued = frame.GetAsker(), true
				acquires = true
			}
		}
		if d.err != nil {
			return violation{d.err}
		}
		if acquires {
			x.counted = x.server.active.add(x.counted, x.server.Clock.Now())
		}
		workers, err := x.take(requests, workerRoom[:0])
		b.starting.Add(int64(len(workers)))
		for _, w := range workers {
			w.next <- b
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// burst is the calls of one message. If messages shared one, a busy stream's burst need never
// end, and the calls of all clients would wait for the next tick.
type burst struct {
	starting atomic.Int64 // workers that were woken and do not run yet, and dispatch
	end      func()
}

// started ends a burst when its last worker runs.
func (b *burst) started() {
	if b.starting.Add(-1) == 0 {
		b.end()
	}
}

// take gives requests to workers, and adds those to a list. The caller must wake them.
func (x *session) take(requests []Request, workers []*worker) ([]*worker, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.closed {
		return workers, context.Canceled
	}
	for i := range requests {
		req := &requests[i]
		if err := x.check(req); err != nil {
			return workers, violation{err}
		}
		if req.Kind == cancel {
			if w := x.mu.busy[req.tag]; w != nil { // otherwise its reply is on the way
				w.lose()
			}
			continue
		}
		x.mu.open.add(req.tag)
		var w *worker
		if req.tooLarge {
			x.oversized++
		} else {
			w = x.worker()
		}
		if w == nil {
			x.queue(&Reply{Kind: Declined, tag: req.tag})
			continue
		}
		w.req, x.mu.busy[req.tag] = *req, w
		workers = append(workers, w)
	}
	return workers, nil
}

// check holds the client to its windows, to one cancel for each call, and to maxOversized. x.mu is held.
func (x *session) check(req *Request) error {
	switch {
	case req.Kind == cancel && x.cancels == 0:
		return errors.New("the client sent more cancellations than calls")
	case req.Kind == cancel:
		x.cancels--
	case req.tag%2 != req.Kind.lane():
		return fmt.Errorf("tag %d is for another kind of call", req.tag)
	case x.mu.open.has(req.tag):
		return fmt.Errorf("tag %d is in use", req.tag)
	case req.tooLarge && x.oversized == maxOversized:
		return fmt.Errorf("more than %d calls have too much metadata", maxOversized)
	default:
		x.cancels = min(x.cancels+1, 4*window) // more than a client can have open
	}
	return nil
}

// queue gives an item to the writer. x.mu is held.
func (x *session) queue(reply *Reply) {
	out := &x.mu.out
	before, full := out.bytes, len(out.full)
	if before == 0 {
		chans.Signal(x.wake)
	}
	out.last = appendReply(out.last, reply)
	out.added()
	if reply.Kind != queued {
		x.mu.replied = append(x.mu.replied, reply.tag)
	}
	if reply.Waited > 0 {
		x.mu.waited = append(x.mu.waited, int64(reply.tag), int64(reply.Waited))
	}
	x.mu.answers = x.mu.answers || reply.Kind != Declined
	x.countUnsent(out.bytes - before)
	x.countCalls(len(out.full) - full)
}

// delivery is what the writer sends at a time.
type delivery struct {
	frames [][]byte
	waited []int64
	bytes  int
	last   bool // each call that was made has its reply now, and no more are made
	// headers is false if calls were only declined. Their caller may be one that the gate would refuse.
	headers bool
}

// write sends the greeting, and then the replies. It returns nil after the last message.
func (x *session) write() error {
	limit := x.server.Clock.AfterFunc(sendLimit, func() {
		x.end(status.Error(codes.ResourceExhausted, "the client does not read its replies"))
	})
	defer limit.Stop()
	var sent counter
	next := delivery{frames: [][]byte{nil}, headers: true}
	for {
		err := x.send(next, &sent, limit)
		x.countUnsent(-next.bytes)
		x.countCalls(-max(0, len(next.frames)-1)) // all but the last were full
		if err != nil || next.last {
			return err
		}
		select {
		case <-x.wake:
		case <-x.wire.Context().Done():
			return x.wire.Context().Err()
		}
		if x.expectsReplies() {
			runqueue.Gather(1, x.queued)
		}
		next = x.takeReplies()
	}
}

// expectsReplies reports whether a call is under way, whose reply could share the next message.
func (x *session) expectsReplies() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.mu.busy) > 0
}

func (x *session) queued() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.mu.out.bytes
}

func (x *session) send(d delivery, sent *counter, limit clock.Timer) error {
	defer limit.Stop()
	var cluster, leader string
	if d.headers {
		cluster, leader = x.handler.Headers()
	}
	for i, items := range d.frames {
		limit.Reset(sendLimit)
		frame := &pb.Replies{Items: items, Cluster: cluster, Leader: leader, Last: d.last && i == len(d.frames)-1, Number: sent.next()}
		frame.Waited, d.waited = d.waited, nil
		if cluster != "" { // otherwise the client may be a stranger
			frame.Clients, frame.Overloaded = x.server.active.count(), x.server.Member.IsOverloaded()
		}
		if frame.Number == 1 {
			frame.Version = version
		}
		if err := x.wire.Send(frame); err != nil {
			return err
		}
	}
	return nil
}

// takeReplies empties the outbox, and frees the tags.
func (x *session) takeReplies() (d delivery) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.closed { // replies are lost: the stream must not end as if all were sent
		return d
	}
	for _, tag := range x.mu.replied {
		x.mu.open.remove(tag)
	}
	x.mu.replied, d.waited, x.mu.waited = x.mu.replied[:0], x.mu.waited, nil
	d.bytes, d.last = x.mu.out.bytes, x.mu.leaving && len(x.mu.busy) == 0
	d.headers, x.mu.answers = x.mu.answers || d.last, false
	if d.frames = x.mu.out.take(); d.last && d.frames == nil {
		d.frames = [][]byte{nil}
	}
	return d
}
