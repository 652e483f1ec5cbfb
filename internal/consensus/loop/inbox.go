package loop

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
)

// inbox holds all that happens outside the loop, until the next turn takes it at once.
type inbox struct {
	clock clock.Clock
	// wake has room for one token; a token means that something lies here.
	// It is never closed.
	wake chan struct{}
	room *sync.Cond // signalled when peers' frames have been taken

	mu struct {
		sync.Mutex
		next   arrivals
		turn   uint64 // counts what the loop has taken
		closed bool
		bursts int // while there are any, a call does not wake the loop
	}
}

// arrivals is what one turn of the loop takes.
type arrivals struct {
	calls    []*replica.Call
	messages []*raftpb.Message // the disk's answers
	frames   []received
	requests []request // everything rare
}

// request is something to be done in the loop.
type request struct {
	do        func(*replica.Replica)
	cancelled <-chan struct{} // closed when do is no longer needed; may be nil
}

func (q request) isCancelled() bool { return chans.IsClosed(q.cancelled) }

// received is a frame of a peer, or something to be done between the frames: a
// stream ends when all that came over it has been taken, not before.
type received struct {
	frame         frame.Frame
	do            func(*replica.Replica)
	from, session uint64
	arrived       time.Time // of a frame with calls
}

// Stream is a peer's stream as the loop sees it. Each stream has room of its own in the
// inbox, so raft's messages never wait because of calls.
type Stream struct {
	Peer    uint64 // its id in raft
	Session uint64 // the number of the stream

	bytes int    // that lie in the inbox
	turn  uint64 // in which they came
}

// maxInflow is how many bytes of one stream may lie here before its receiver waits, and
// with it the peer's sender.
const maxInflow = 16 << 20

// manyCalls is the number from which cancelled calls and requests are dropped here. Limits.Pending
// counts a call only when the loop has taken it, and the loop may be blocked.
const manyCalls = 1024

func newInbox(c clock.Clock) *inbox {
	in := &inbox{clock: c, wake: make(chan struct{}, 1)}
	in.room = sync.NewCond(&in.mu)
	return in
}

func (in *inbox) signal() {
	select {
	case in.wake <- struct{}{}:
	default:
	}
}

// call puts a call in. It returns false when the member is closed. The instant
// of arrival is taken under the lock: whatever the loop has not taken yet
// arrived after the instant of that turn.
func (in *inbox) call(c *replica.Call) bool {
	in.mu.Lock()
	if in.mu.closed {
		in.mu.Unlock()
		return false
	}
	c.Arrive(in.clock.Now())
	in.mu.next.calls = append(withRoom(in.mu.next.calls, (*replica.Call).IsCancelled), c)
	wake := in.mu.bursts == 0
	in.mu.Unlock()
	if wake {
		in.signal()
	}
	return true
}

// withRoom drops cancelled calls before their array must grow. It leaves half of the array
// free, so each call is visited only a few times.
func withRoom[T any](calls []T, isCancelled func(T) bool) []T {
	if len(calls) < max(manyCalls, cap(calls)) {
		return calls
	}
	calls = slices.DeleteFunc(calls, isCancelled)
	return slices.Grow(calls, len(calls))
}

// burst counts a burst in, or out with a sign of -1. The end of any burst wakes the loop,
// so bursts that overlap cannot keep a call waiting.
func (in *inbox) burst(sign int) {
	in.mu.Lock()
	in.mu.bursts += sign
	wake := sign < 0 && len(in.mu.next.calls) > 0
	in.mu.Unlock()
	if wake {
		in.signal()
	}
}

// request puts in something to be done in the loop. False as in call.
func (in *inbox) request(q request) bool {
	in.mu.Lock()
	if in.mu.closed {
		in.mu.Unlock()
		return false
	}
	in.mu.next.requests = append(withRoom(in.mu.next.requests, request.isCancelled), q)
	in.mu.Unlock()
	in.signal()
	return true
}

// inOrder puts in something to be done in the loop behind the frames that have
// come. False as in call.
func (in *inbox) inOrder(do func(*replica.Replica)) bool {
	in.mu.Lock()
	if in.mu.closed {
		in.mu.Unlock()
		return false
	}
	in.mu.next.frames = append(in.mu.next.frames, received{do: do})
	in.mu.Unlock()
	in.signal()
	return true
}

// answers puts in what the disk answers to raft.
func (in *inbox) answers(messages []*raftpb.Message) {
	if len(messages) == 0 {
		return
	}
	in.mu.Lock()
	in.mu.next.messages = append(in.mu.next.messages, messages...)
	in.mu.Unlock()
	in.signal()
}

// receive puts in a peer's frame of so many bytes; it blocks while too much of the
// same stream lies here. False as in call.
func (in *inbox) receive(f received, flow *Stream, size int) bool {
	in.mu.Lock()
	for flow.turn == in.mu.turn && flow.bytes > maxInflow && !in.mu.closed {
		in.room.Wait()
	}
	if in.mu.closed {
		in.mu.Unlock()
		return false
	}
	if flow.turn != in.mu.turn {
		flow.bytes, flow.turn = 0, in.mu.turn
	}
	flow.bytes += size
	if len(f.frame.Forwards) > 0 {
		f.arrived = in.clock.Now() // under the lock, as in call
	}
	in.mu.next.frames = append(in.mu.next.frames, f)
	in.mu.Unlock()
	in.signal()
	return true
}

// gather yields the processor, so that callers who were just answered can call again before
// the turn. Otherwise they split into two alternating groups, which halves the throughput.
func (in *inbox) gather() { runqueue.Gather(2, in.waiting) }

func (in *inbox) waiting() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.mu.next.calls)
}

// take returns all that lies here and the instant of it, and puts the emptied
// slices of an earlier turn in its place.
func (in *inbox) take(empty arrivals) (arrivals, time.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()
	taken := in.mu.next
	in.mu.next = empty
	in.mu.turn++
	in.room.Broadcast()
	return taken, in.clock.Now()
}

// close refuses whatever comes from now on and returns what lies here.
func (in *inbox) close() arrivals {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.closed = true
	taken := in.mu.next
	in.mu.next = arrivals{}
	in.room.Broadcast()
	return taken
}

// reset empties a turn's slices for reuse.
func (a *arrivals) reset() arrivals {
	clear(a.calls)
	clear(a.messages)
	clear(a.frames)
	clear(a.requests)
	return arrivals{a.calls[:0], a.messages[:0], a.frames[:0], a.requests[:0]}
}

// handIn gives the replica all that has arrived, except the calls.
func (a *arrivals) handIn(r *replica.Replica) error {
	for _, q := range a.requests {
		q.do(r)
	}
	for _, m := range a.messages {
		if err := r.Step(m); err != nil {
			return err
		}
	}
	for i := range a.frames {
		if err := a.frames[i].handIn(r); err != nil {
			return err
		}
	}
	return nil
}

func (f *received) handIn(r *replica.Replica) error {
	if f.do != nil {
		f.do(r)
		return nil
	}
	for _, m := range f.frame.Messages {
		if err := r.Step(m); err != nil {
			return err
		}
	}
	for _, m := range f.frame.Forwards {
		r.Receive(f.arrived, f.from, f.session, m)
	}
	f.frame.Recycle()
	return nil
}
