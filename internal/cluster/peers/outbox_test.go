package peers

import (
	"context"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// An outbox takes no more calls than it has room for, and gives the others back. It takes
// every answer: the peer counts on it.
func TestOutboxOverflow(t *testing.T) {
	data := command.Metadata{{Key: "k", Value: strings.Repeat("v", 1<<20)}}
	call := frame.Forward{Kind: frame.Call, ID: 7, Cmd: command.Command{Metadata: data}}
	answer := frame.Forward{Kind: frame.Result, Result: command.Result{Lock: command.Lock{Metadata: data}}}
	o := &outbox{wake: make(chan struct{}, 1)}
	o.mu.up = true
	for range maxOutboxBytes >> 20 {
		if unsent := o.forward([]frame.Forward{call}); len(unsent) > 0 {
			t.Fatal("full too early")
		}
	}
	if unsent := o.forward([]frame.Forward{answer, call, answer}); !slices.Equal(unsent, []uint64{7}) {
		t.Errorf("unsent are %v", unsent)
	}
	if got := len(o.mu.queue.Forwards); got != maxOutboxBytes>>20+2 {
		t.Errorf("%d calls and answers are queued", got)
	}
}

// While the stream for calls is being opened, the peer has it already: it counts on
// answers, and on no calls.
func TestOutboxKeepsAnswersDuringTheGreeting(t *testing.T) {
	o := &outbox{wake: make(chan struct{}, 1)}
	both := []frame.Forward{{Kind: frame.Call, ID: 7}, {Kind: frame.Result, ID: 8}}
	if unsent := o.forward(both); !slices.Equal(unsent, []uint64{7}) || !o.mu.queue.Empty() {
		t.Errorf("without a stream: unsent are %v, %d queued", unsent, len(o.mu.queue.Forwards))
	}
	o.empty(true)
	if unsent := o.forward(both); !slices.Equal(unsent, []uint64{7}) || len(o.mu.queue.Forwards) != 1 {
		t.Errorf("during the greeting: unsent are %v, %d queued", unsent, len(o.mu.queue.Forwards))
	}
}

// A peer that sends calls and never reads the answers takes a bounded amount of memory. It
// loses the stream, which tells it that answers are missing.
func TestAnswersThatNobodyReadsAreBounded(t *testing.T) {
	o, ended := &outbox{wake: make(chan struct{}, 1)}, false
	o.mu.up, o.mu.end = true, func() { ended = true }
	answer := frame.Forward{Kind: frame.Result, Result: command.Result{Lock: command.Lock{Metadata: command.Metadata{{Key: "k", Value: strings.Repeat("v", 10_000)}}}}}
	for range 2 * maxAnswerBytes / 10_000 {
		o.forward([]frame.Forward{answer})
	}
	if o.mu.room > maxAnswerBytes+20_000 || !ended {
		t.Errorf("%d bytes wait, the stream has ended: %t", o.mu.room, ended)
	}
}

// An answer without any text takes memory, too.
func TestSmallAnswersCountAsTheirMemory(t *testing.T) {
	o := &outbox{wake: make(chan struct{}, 1)}
	o.mu.up = true
	o.forward([]frame.Forward{{Kind: frame.Index}})
	if takes := int(reflect.TypeFor[frame.Forward]().Size()); o.mu.room < takes {
		t.Errorf("an answer counts as %d bytes, and takes %d", o.mu.room, takes)
	}
}

// A holder's repeated Acquire has a few bytes, and its answer has all the metadata. If such answers
// ended the stream, the answers to renewals would be lost with it, again and again.
func TestAnswersToAllThatAPeerSendsAtOnceFit(t *testing.T) {
	o, ended := &outbox{wake: make(chan struct{}, 1)}, false
	o.mu.up, o.mu.end = true, func() { ended = true }
	id, pair := strings.Repeat("i", 256), command.Pair{Key: strings.Repeat("k", 64), Value: strings.Repeat("v", 256)}
	grant := frame.Forward{Kind: frame.Result}
	grant.Result.Lock = command.Lock{ID: id, Owner: id, Request: id[:128], Metadata: slices.Repeat(command.Metadata{pair}, 32)}
	for _, grant.Yields = range []bool{true, true, false} { // acquires, repeated acquires, renewals
		o.forward(slices.Repeat([]frame.Forward{grant}, replica.MaxSentCalls))
	}
	if ended {
		t.Errorf("the stream ends when %d bytes wait", o.mu.room)
	}
}

// Thousands of waits can end in one entry, each with 10 kB of metadata. The answer to a
// renewal must not wait until all of them have crossed a slow link.
func TestAnswersOvertakeThoseThatYield(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grants, renewal = 1000, 5000
		o := newOutbox(startMember(t, storage.NewMemoryStorage(), nil).peers, "n2", 2).calls
		o.mu.up = true
		grant := frame.Forward{Kind: frame.Result, ID: 1, Yields: true}
		grant.Result.Lock.Metadata = command.Metadata{{Key: "k", Value: strings.Repeat("v", 10_000)}}
		o.forward(slices.Repeat([]frame.Forward{grant}, grants))
		link, gone := &slowStream{frames: make(chan []byte)}, make(chan struct{})
		defer close(gone)
		go func() { _ = o.pump(link, gone) }() // it ends as it is made to
		synctest.Wait()
		o.forward([]frame.Forward{{Kind: frame.Result, ID: renewal}})
		o.closeAfterFlush()
		var ids []uint64
		for len(ids) < grants+1 {
			f, err := frame.Decode(<-link.frames)
			if err != nil {
				t.Fatal(err)
			}
			for i := range f.Forwards {
				ids = append(ids, f.Forwards[i].ID)
			}
		}
		if before := slices.Index(ids, renewal); before < 0 || before > grants/2 {
			t.Errorf("the renewal is answered after %d of %d grants", before, grants)
		}
	})
}

// raft repeats an append for each answered heartbeat, until a peer that is behind has stored it.
// Each repeat can have a megabyte. Appends that differ, and all other messages, must still go.
func TestAppendThatIsQueuedAgainIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		appendOf := func(term, index uint64, entries int) *raftpb.Message {
			return &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: &term, Index: &index, Entries: slices.Repeat([]*raftpb.Entry{{}}, entries)}
		}
		first, beat := appendOf(2, 7, 1), &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(2))}
		others := []*raftpb.Message{appendOf(2, 7, 2), appendOf(2, 9, 2), appendOf(3, 9, 2), appendOf(3, 11, 0), appendOf(3, 11, 0)}
		o := newOutbox(startMember(t, storage.NewMemoryStorage(), nil).peers, "n2", 2)
		o.mu.up = true
		o.send(slices.Concat([]*raftpb.Message{first, beat, first, first, beat}, others))
		link, gone := &slowStream{frames: make(chan []byte)}, make(chan struct{})
		defer close(gone)
		go func() { _ = o.pump(link, gone) }() // it ends as it is made to
		f, err := frame.Decode(<-link.frames)
		want := slices.Concat([]*raftpb.Message{first, beat, beat}, others)
		if err != nil || !slices.EqualFunc(f.Messages, want, func(a, b *raftpb.Message) bool { return proto.Equal(a, b) }) {
			t.Errorf("sent %v, %v, want %v", f.Messages, err, want)
		}
	})
}

// A former leader can still have a backlog of grants for the member that leads now. Its own
// renewals pass that backlog, so the backlog must not take their room.
func TestBacklogLeavesRoomForCalls(t *testing.T) {
	o := &outbox{wake: make(chan struct{}, 1)}
	o.mu.up = true
	grant := frame.Forward{Kind: frame.Result, Yields: true}
	grant.Result.Lock.Metadata = command.Metadata{{Key: "k", Value: strings.Repeat("v", 10_000)}}
	o.forward(slices.Repeat([]frame.Forward{grant}, 2*maxOutboxBytes/10_000))
	renewal := frame.Forward{Kind: frame.Call, ID: 7, Cmd: command.Command{Kind: command.Renew}}
	unsent := o.forward([]frame.Forward{renewal})
	if queued := slices.ContainsFunc(o.mu.queue.Forwards, func(f frame.Forward) bool { return f.IsCall() }); !queued || len(unsent) > 0 {
		t.Errorf("unsent are %v, the renewal is queued: %t", unsent, queued)
	}
}

// Over TCP a frame is written after Send has returned, and Close drops it until then. The last
// frame for a removed peer may be the answer to the call that removed it.
func TestLastAnswerLeavesBeforeTheStreamIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox(startMember(t, storage.NewMemoryStorage(), nil).peers, "n2", 2).calls
		link := &bufferedStream{silentStream: silentStream{closed: make(chan struct{})}, written: make(chan bool, 1)}
		var serving sync.WaitGroup
		defer serving.Wait()
		serving.Go(func() { _ = o.serve(o.ctx, link) }) // it ends as it is made to
		synctest.Wait()
		o.forward([]frame.Forward{{Kind: frame.Result, ID: 7}})
		o.closeAfterFlush()
		if !<-link.written {
			t.Error("the stream was closed before the answer was written")
		}
	})
}

// bufferedStream writes a frame a moment after Send, unless it is closed by then.
type bufferedStream struct {
	silentStream
	written chan bool
}

func (s *bufferedStream) Send([]byte) error {
	go func() {
		select {
		case <-s.closed:
			s.written <- false
		case <-time.After(time.Millisecond):
			s.written <- true
		}
	}()
	return nil
}

// slowStream sends a frame only when the test takes it.
type slowStream struct {
	Stream
	frames chan []byte
}

func (s *slowStream) Send(b []byte) error {
	s.frames <- b
	return nil
}

// A stream that is dialled again while the loop takes nothing in is up in the
// end: the loop hears of the end of the stream before first.
func TestStreamThatComesBackWhileTheLoopIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const peer = 2
		m, busy := startMember(t, storage.NewMemoryStorage(), nil), make(chan struct{})
		m.loop.Do(func(r *replica.Replica) {
			r.InboundUp(peer, 1, replica.Cargo{Raft: true})
			<-busy
		})
		synctest.Wait()
		o := newOutbox(m.peers, "n2", peer)
		ctx, cancel := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		serve := func() *silentStream {
			s := &silentStream{closed: make(chan struct{})}
			serving.Go(func() { _ = o.serve(ctx, s) }) // it ends as it is made to
			synctest.Wait()
			return s
		}
		_ = serve().Close()
		synctest.Wait()
		serve()
		close(busy)
		if up, _ := m.loop.LookInOrder(func(r *replica.Replica) bool { return r.Connected(peer) }); !up {
			t.Error("the stream is up, and its member is taken for unreachable")
		}
		cancel()
		serving.Wait()
	})
}

// silentStream is a stream that takes everything and says nothing.
type silentStream struct {
	closed chan struct{}
	once   sync.Once
}

func (s *silentStream) Send([]byte) error { return nil }

func (s *silentStream) Recv() ([]byte, error) {
	<-s.closed
	return nil, io.EOF
}

func (s *silentStream) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

// voting is an agreeing peer that notes whether it gets a vote.
type voting struct {
	*agreeing
	got *atomic.Bool
}

func (s voting) Send(b []byte) error {
	f, _ := frame.Decode(b) // a hello has no messages
	if slices.ContainsFunc(f.Messages, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgVoteResp }) {
		s.got.Store(true)
	}
	return s.agreeing.Send(b)
}

// A peer is back just after a dial has failed, and asks for a vote. raft does not repeat the
// answer. But the answer is kept for one dial only, so that it does not come much too late.
func TestMessageToAPeerThatIsBackWaitsForTheNextDial(t *testing.T) {
	for closedFor, want := range map[time.Duration]bool{minRedial / 2: true, 2 * minRedial: false} {
		synctest.Test(t, func(t *testing.T) {
			var open, got atomic.Bool
			m := startMember(t, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) {
				if !open.Load() {
					return nil, io.EOF
				}
				peer := &agreeing{silentStream: silentStream{closed: make(chan struct{})}, answer: make(chan []byte, 1), hold: new(atomic.Pointer[chan bool])}
				return voting{peer, &got}, nil
			})
			m.addN2(t)
			m.changeN2(t, membership.Change{Kind: membership.Bind, Node: 2})
			o := m.peers.directory.Load().byName["n2"]
			o.noteInbound()
			o.send([]*raftpb.Message{{Type: raftpb.MsgVoteResp.Enum()}})
			time.Sleep(closedFor)
			open.Store(true)
			time.Sleep(maxRedial)
			if got.Load() != want {
				t.Errorf("dials fail for another %v, and the vote arrives: %t", closedFor, !want)
			}
		})
	}
}

// agreeing is a stream to a peer that accepts the hello, and then says nothing.
type agreeing struct {
	silentStream
	greeted bool
	answer  chan []byte
	hold    *atomic.Pointer[chan bool] // the next dialer for raft waits for it, when it has its answer
	until   *chan bool
}

func (s *agreeing) Send(b []byte) error {
	if s.greeted {
		return nil
	}
	s.greeted = true
	h, err := startup.DecodeHello(b)
	if err != nil {
		return err
	}
	if h.Frames {
		s.until = s.hold.Swap(nil)
	}
	h.Name, h.Target, h.Incarnation = h.Target, h.Name, h.Members[h.Target].Incarnation
	b, err = h.Encode()
	s.answer <- b
	return err
}

func (s *agreeing) Recv() ([]byte, error) {
	select {
	case b := <-s.answer:
		if s.until != nil {
			<-*s.until
		}
		return b, nil
	default:
		return s.silentStream.Recv()
	}
}

// A newcomer can be replaced, and admitted again with the same id. A member that is behind
// reaches it with the outbox of the first admission. That one does not get to run until the
// outbox of the second admission has its stream.
func TestOutboxOfAnEarlierAdmissionEndsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const node = 2
		var hold atomic.Pointer[chan bool]
		late := make(chan bool)
		hold.Store(&late)
		m := startMember(t, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) {
			return &agreeing{silentStream: silentStream{closed: make(chan struct{})}, answer: make(chan []byte, 1), hold: &hold}, nil
		})
		m.addN2(t)
		for _, c := range []membership.Change{{Kind: membership.Bind, Node: node}, {Kind: membership.Replace}, {Kind: membership.Bind, Node: node}} {
			m.changeN2(t, c)
		}
		m.loop.Do(func(r *replica.Replica) { r.InboundUp(node, 1, replica.Cargo{Raft: true}) })
		connected := func() bool {
			synctest.Wait()
			up, _ := m.loop.LookInOrder(func(r *replica.Replica) bool { return r.Connected(node) })
			return up
		}
		before := connected()
		close(late)
		if after := connected(); !before || !after {
			t.Errorf("the stream is up; connected before the old outbox ends: %t, after: %t", before, after)
		}
	})
}
