package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// outbox is a way to one peer: a queue that takes without blocking and one
// goroutine that sends what has gathered as one frame. There are two for each peer:
// one carries raft's messages, and calls the other, so that a storm of calls never
// delays a heartbeat or a vote.
//
// While the stream is down or too slow, raft's messages are dropped, which raft repeats.
// Calls are never dropped in silence: those that were not sent are given back. For the
// rest the end of the stream tells both sides that answers may be missing.
type outbox struct {
	name  string
	id    uint64
	peers *Peers
	why   startup.Purpose // SendsRaft, or SendsCalls
	calls *outbox         // the other one, which runs while this one's stream is up; nil in that itself
	wake  chan struct{}   // room for one token; never closed

	inbound inbound       // the streams from the same peer; unused in the outbox for calls
	came    chan struct{} // has a token if the peer has opened one of them; never closed

	// ctx is that of run; it ends with the peer's membership too.
	ctx    context.Context
	cancel context.CancelFunc

	mu struct {
		sync.Mutex
		up    bool
		apart bool // raft's stream is up, so calls go to the other outbox
		// closing: the peer is no member any more. What is queued is sent first.
		closing bool
		// greeting: a stream is being opened. The peer has it, and counts on
		// our answers, before we know that it is up.
		greeting bool
		// expected: the peer has opened a stream since the last dial began. So the next one
		// begins soon, and raft's messages wait for it: nobody repeats a vote.
		expected bool
		queue    frame.Frame
		bytes    int // of queue.messages
		room     int // bytes of queue.forwards and of backlog
		// backlog has the answers that yield, and came when a frame was full.
		backlog      []frame.Forward
		backlogBytes int
		// overflowed: an answer was dropped, so the peer must see the stream end.
		overflowed bool
		end        context.CancelFunc // ends the stream that is up
	}
}

const (
	maxOutboxBytes = 64 << 20 // of raft messages that wait for one peer, and as much of calls
	maxFrameFill   = 2 << 20  // a frame takes no further message beyond this

	// maxAnswerBytes may wait for a peer that sends calls. All that it sends at once must fit:
	// acquires, repeated acquires and renewals. A call of a few bytes can get a grant with
	// 11 kB of metadata. Such answers share that memory with the table.
	maxAnswerBytes = 3 * replica.MaxSentCalls * (12 << 10)

	minRedial = 20 * time.Millisecond
	maxRedial = time.Second

	// linger is how long the stream to a removed peer stays open after its last frame. Close
	// drops what the transport has not written yet. It is short, because the peer may hear of
	// its removal only when it dials again.
	linger = 50 * time.Millisecond
)

func newOutbox(p *Peers, name string, id uint64) *outbox {
	o := &outbox{name: name, id: id, peers: p, why: startup.SendsRaft, wake: make(chan struct{}, 1), came: make(chan struct{}, 1)}
	o.ctx, o.cancel = context.WithCancel(p.life.Ctx)
	o.calls = &outbox{name: name, id: id, peers: p, why: startup.SendsCalls, wake: make(chan struct{}, 1), came: make(chan struct{}, 1)}
	o.calls.ctx, o.calls.cancel = context.WithCancel(o.ctx)
	return o
}

// closeAfterFlush ends the outbox, as soon as what is queued is sent or cannot be.
func (o *outbox) closeAfterFlush() {
	if o.calls != nil {
		o.calls.closeAfterFlush()
	}
	o.mu.Lock()
	o.mu.closing = true
	up := o.mu.up
	o.mu.Unlock()
	if !up {
		o.cancel()
		return
	}
	o.peers.life.Clock.AfterFunc(startup.HandshakeTimeout, o.cancel) // Send may be blocked
	o.signal()
}

func (o *outbox) isClosing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.closing
}

func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

var errRemovedPeer = errors.New("the peer is no longer a member")

// send queues messages of raft; it does not block.
func (o *outbox) send(messages []*raftpb.Message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.mu.up && !o.mu.greeting && !o.mu.expected {
		return
	}
	for _, m := range messages {
		if o.mu.bytes > maxOutboxBytes {
			break // raft will send it again
		}
		o.mu.bytes += proto.Size(m)
		o.mu.queue.Messages = append(o.mu.queue.Messages, m)
	}
	o.signal()
}

// forward queues calls, and answers to the peer's; it does not block. It returns the
// numbers of the calls that it does not take: there is no stream, or no room. A peer that
// does not read its answers loses the stream.
func (o *outbox) forward(forwards []frame.Forward) (unsent []uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.apart {
		return o.calls.forward(forwards)
	}
	for i := range forwards {
		f := &forwards[i]
		ahead := o.mu.room - o.mu.backlogBytes // a call passes the backlog
		if f.IsCall() && (!o.mu.up || ahead > maxOutboxBytes) {
			unsent = append(unsent, f.ID)
		} else if o.mu.room > maxAnswerBytes {
			o.overflow()
		} else if o.mu.up || o.mu.greeting {
			o.add(f)
		}
	}
	o.signal()
	return unsent
}

// add queues a forward. mu is held.
func (o *outbox) add(f *frame.Forward) {
	size := f.Size()
	if o.mu.room += size; f.Yields && o.mu.room > maxFrameFill {
		o.mu.backlog, o.mu.backlogBytes = append(o.mu.backlog, *f), o.mu.backlogBytes+size
		return
	}
	o.mu.queue.AddForward(f)
}

// dropForwards drops all forwards that are queued. mu is held.
func (o *outbox) dropForwards() {
	o.mu.queue.Forwards, o.mu.room, o.mu.backlog, o.mu.backlogBytes = nil, 0, nil, 0
}

// overflow ends the stream, so that the peer knows that answers are missing. mu is held.
func (o *outbox) overflow() {
	o.mu.overflowed = true
	if o.mu.end != nil {
		o.mu.end()
	}
}

// run keeps a stream to the peer up until ctx ends.
func (o *outbox) run(ctx context.Context) {
	pause := minRedial
	var away absence
	for ctx.Err() == nil {
		stream, err := o.connect(ctx)
		if err == nil {
			if away.told != "" {
				o.peers.life.Logger.Info("member is reachable again", "peer", o.name)
			}
			pause, away = minRedial, absence{}
			err = o.serve(ctx, stream)
		}
		if errors.Is(err, membership.ErrDiskLost) || errors.Is(err, membership.ErrRemoved) {
			o.peers.life.End(err)
			return
		}
		if o.isClosing() { // the address may be that of a new member by now
			return
		}
		o.tell(&away, err)
		o.awaitRedial(ctx, pause)
		pause = min(2*pause, maxRedial)
	}
}

// awaitRedial waits for the pause, or until the peer shows that it is back: it may soon ask for
// a vote. It always waits for minRedial, or two members could wake each other without a pause.
func (o *outbox) awaitRedial(ctx context.Context, pause time.Duration) {
	if o.peers.life.Pause(ctx, minRedial) != nil || pause == minRedial {
		return
	}
	timer := o.peers.life.Clock.NewTimer(pause - minRedial)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-o.came:
	}
}

// noteInbound takes the news that the peer has opened a stream; it does not block.
func (o *outbox) noteInbound() {
	if o.calls != nil {
		o.calls.noteInbound()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.expected = true
	select {
	case o.came <- struct{}{}:
	default:
	}
}

// absence is how long a peer has been out of reach, and why, as the log has it.
type absence struct {
	since time.Time
	told  string
}

// restartTimeouts is how many election timeouts a peer may take for a restart: 10 s by default.
const restartTimeouts = 20

// tell logs that a peer is out of reach, when that has lasted for longer than members
// need to start.
func (o *outbox) tell(away *absence, err error) {
	now := o.peers.life.Clock.Now()
	if away.since.IsZero() {
		away.since = now
	}
	if why := plainly(err); why != away.told && now.Sub(away.since) >= restartTimeouts*o.peers.cfg.ElectionTimeout && o.ctx.Err() == nil {
		o.peers.warnUnreachable(o.name, why)
		away.told = why
	}
}

// connect opens a stream and shakes hands.
func (o *outbox) connect(ctx context.Context) (Stream, error) {
	o.empty(true)
	begun := o.peers.life.Clock.Now()
	stream, answer, err := o.peers.greet(ctx, o.name, o.why)
	if sockerr.Is(err, syscall.ECONNREFUSED) && o.why == startup.SendsRaft {
		o.peers.loop.DialRefused(o.id, o.peers.life.Clock.Now().Sub(begun))
	}
	if err != nil {
		o.empty(false)
		return nil, err
	}
	o.peers.met(&answer)
	return stream, nil
}

// empty drops what is queued while no stream is up. raft's messages stay until a dial has failed.
func (o *outbox) empty(greeting bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.greeting, o.mu.overflowed = greeting, false
	if greeting {
		o.mu.expected = false
	} else {
		o.mu.queue.Messages, o.mu.bytes = nil, 0
	}
	o.dropForwards()
}

// serve sends over one stream until it breaks, and says so.
func (o *outbox) serve(ctx context.Context, stream Stream) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	o.markUp(end)
	var watch, calls sync.WaitGroup
	gone := make(chan struct{})
	watch.Go(func() { // nothing comes back on this stream but its end
		defer close(gone)
		for {
			if _, err := stream.Recv(); err != nil {
				return
			}
		}
	})
	watch.Go(func() { // Send may be blocked: closing the stream ends it
		select {
		case <-ctx.Done():
		case <-gone:
		}
		_ = stream.Close() // its error says no more than that it is closed
	})
	if o.calls != nil {
		calls.Go(func() { o.runCalls(ctx) })
	}
	err := o.pump(stream, gone)
	if errors.Is(err, errRemovedPeer) {
		calls.Wait() // the last answers are on their way
	}
	end()
	o.markDown()
	calls.Wait()
	watch.Wait()
	return err
}

// runCalls keeps the stream for calls up, as long as raft's is.
func (o *outbox) runCalls(ctx context.Context) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(o.calls.ctx, end)()
	err := o.peers.life.Guard(func() error { o.calls.run(ctx); return nil })
	if err != nil {
		o.peers.life.End(fmt.Errorf("outbox: %w", err))
	}
}

// markUp tells the loop that the stream is up.
func (o *outbox) markUp(end context.CancelFunc) {
	raft, calls := o.why == startup.SendsRaft, o.why == startup.SendsCalls
	o.mu.Lock()
	o.mu.up, o.mu.greeting, o.mu.apart, o.mu.end = true, false, !calls, end
	if !calls {
		o.dropForwards() // the peer does not count on them
	} else if o.mu.overflowed {
		end()
	}
	o.mu.Unlock()
	o.peers.loop.DoInOrder(func(r *replica.Replica) { // after the end of the stream before
		if !o.hasSuccessor() {
			r.OutboundUp(o.id, replica.Cargo{Raft: raft, Calls: calls})
		}
	})
}

// hasSuccessor reports whether the peer was removed, and admitted again with the same id. Then
// the replica counts on the streams of a new outbox. Only the loop gets an answer that lasts.
func (o *outbox) hasSuccessor() bool {
	now := o.peers.directory.Load().byNode[o.id]
	return now != nil && now != o && now.calls != o
}

// markDown tells the loop that the stream has ended.
func (o *outbox) markDown() {
	o.mu.Lock()
	var unsent []uint64
	for i := range o.mu.queue.Forwards {
		if f := &o.mu.queue.Forwards[i]; f.IsCall() {
			unsent = append(unsent, f.ID)
		}
	}
	calls := !o.mu.apart
	o.mu.up, o.mu.apart, o.mu.end, o.mu.queue, o.mu.bytes = false, false, nil, frame.Frame{}, 0
	o.dropForwards()
	o.mu.Unlock()
	o.peers.loop.DoInOrder(func(r *replica.Replica) { // behind the answers that have come
		r.Unsent(unsent...)
		if !o.hasSuccessor() {
			r.OutboundDown(o.id, replica.Cargo{Raft: o.why == startup.SendsRaft, Calls: calls})
		}
	})
}

// pump sends what gathers until the stream breaks. After each frame of the backlog, the
// queue comes first again.
func (o *outbox) pump(stream Stream, gone <-chan struct{}) error {
	var backlog frame.Frame
	for {
		select {
		case <-gone:
			return errors.New("stream to the peer is broken")
		case <-o.wake:
		}
		o.mu.Lock()
		if backlog.Empty() {
			backlog.Forwards, o.mu.backlog, o.mu.backlogBytes = o.mu.backlog, nil, 0
		}
		queue, closing := o.mu.queue, o.mu.closing
		o.mu.queue, o.mu.bytes, o.mu.room = frame.Frame{}, 0, o.mu.backlogBytes
		o.mu.Unlock()
		queue.Messages = withoutRepeats(queue.Messages)
		if !backlog.Empty() {
			queue.Forwards = append(queue.Forwards, backlog.Cut(maxFrameFill).Forwards...)
			if backlog.Empty() {
				backlog = frame.Frame{} // frees its array
			}
			closing = false // more of the backlog may be left
			o.signal()
		}
		for left := queue; !left.Empty(); {
			f := left.Cut(maxFrameFill)
			b, err := f.Encode()
			if err == nil {
				err = stream.Send(b)
			}
			if err != nil {
				return fmt.Errorf("send to peer: %w", err)
			}
		}
		queue.Recycle()
		if closing {
			_ = o.peers.life.Pause(o.ctx, linger) // ended: so has the stream
			return errRemovedPeer
		}
	}
}

// withoutRepeats drops each append that has the same entries as the one before it. Until a peer
// that is behind has stored an append, raft repeats it for each heartbeat that the peer answers.
// On a slow link, dozens of these would delay the entries that follow.
func withoutRepeats(messages []*raftpb.Message) []*raftpb.Message {
	var last *raftpb.Message
	return slices.DeleteFunc(messages, func(m *raftpb.Message) bool {
		if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) == 0 {
			return false
		}
		repeats := m.GetTerm() == last.GetTerm() && m.GetIndex() == last.GetIndex() && len(m.GetEntries()) == len(last.GetEntries())
		last = m
		return repeats
	})
}
