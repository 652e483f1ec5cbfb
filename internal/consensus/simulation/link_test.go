package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// simLink is the way from one member to another: a stream that is opened again
// and again. What goes over one comes in order, late, or, when it breaks, not at
// all. A network that is cut keeps what was sent until it is mended or breaks.
type simLink struct {
	s    *sim
	from *simMember
	to   uint64
	name string
	why  startup.Purpose // SendsRaft, or SendsCalls
	twin *simLink        // the other one of the two ways to a member

	epoch    int // counts the streams, and their ends
	up       bool
	greeting bool
	parted   bool
	peer     *simMember // at the other end of the stream
	session  uint64
	pause    time.Duration
	refused  error         // why the last one was not opened
	queue    frame.Frame   // while it is greeting
	sent     time.Duration // when all frames have left
	last     time.Duration // when the last frame comes
	flight   []simFlight
}

type simFlight struct {
	at    time.Duration
	bytes []byte
}

// simWire is how many bytes go over a stream in a second.
const simWire = 10 << 20

// delay is how long a message takes.
func (s *sim) delay() time.Duration {
	d := 30*time.Microsecond + s.draw(200*time.Microsecond)
	if s.faults.weather > 0 && s.one(4) {
		d += s.draw(s.faults.weather)
	}
	return d
}

// dial opens a stream, and goes on trying.
func (l *simLink) dial() {
	l.epoch++
	epoch := l.epoch
	l.greeting = true
	roundTrip := 2 * l.s.delay()
	l.from.after(roundTrip, func() {
		if l.epoch != epoch || l.parted {
			return
		}
		if err := l.greet(); err != nil {
			if errors.Is(err, membership.ErrRemoved) || errors.Is(err, membership.ErrDiskLost) {
				l.from.end(err)
				return
			}
			l.dialFailed(err, roundTrip)
			return
		}
		l.pause = 0
	})
}

func (l *simLink) dialFailed(err error, roundTrip time.Duration) {
	if errors.Is(err, syscall.ECONNREFUSED) && l.why == startup.SendsRaft {
		l.from.inOrder(func(r *replica.Replica) error { r.DialRefused(l.to, roundTrip); return nil })
	}
	l.greeting, l.queue, l.refused = false, frame.Frame{}, err
	l.redial()
}

func (l *simLink) redial() {
	l.pause = min(max(2*l.pause, 20*time.Millisecond), time.Second)
	l.from.after(l.pause, func() {
		if !l.up && !l.greeting && !l.parted {
			l.dial()
		}
	})
}

// greet shakes hands, as Node.greet and Node.reply do.
func (l *simLink) greet() error {
	a, b := l.from, l.s.byNode(l.to)
	if b != nil && l.s.faults.refuses(a, b) {
		return syscall.ECONNREFUSED
	}
	if b == nil || !b.alive || b.stopped || l.s.faults.cut(a, b) || l.s.faults.cut(b, a) {
		return errors.New("nobody answers")
	}
	_, err := a.meets(b, l.why)
	if err != nil {
		return err
	}
	if b.links[a.node] == nil {
		return startup.Refused("%q is not a member", a.name)
	}
	b.sessions++
	session := b.sessions
	b.inOrder(func(r *replica.Replica) error {
		r.InboundUp(a.node, session, l.cargo())
		return nil
	})
	l.sent = 0
	l.up, l.greeting, l.session, l.peer = true, false, session, b
	a.inOrder(func(r *replica.Replica) error {
		r.OutboundUp(l.to, l.cargo())
		return nil
	})
	queue := l.queue
	l.queue = frame.Frame{}
	if !queue.Empty() {
		l.transmit(queue)
	}
	return nil
}

// meets is the exchange of hellos between two members that run.
func (m *simMember) meets(b *simMember, why startup.Purpose) (startup.Hello, error) {
	mine := m.bootstrap.Hello(b.name, why)
	mine.Addresses = m.addresses()
	b.hear(&mine)
	theirs := b.bootstrap.Hello(m.name, startup.Asks)
	answer, _ := theirs.Answer(&mine)
	answer.Addresses = b.addresses()
	if err := mine.CheckAnswer(&answer, b.name); err != nil {
		return answer, err
	}
	m.hear(&answer)
	return answer, nil
}

// addresses are those that the log has; the initial members need none here.
func (m *simMember) addresses() map[string]string {
	all := map[string]string{}
	for _, r := range m.r.KnownMembers().Members {
		all[r.Name] = r.Address
	}
	return all
}

// hear is Node.hear: the loop has taken the news when the hello goes on.
func (m *simMember) hear(theirs *startup.Hello) {
	if told := m.bootstrap.NewerMembers(theirs); told != nil && m.r.LearnMembers(told) {
		for _, l := range m.addPeers(m.r.KnownMembers()) {
			l.part()
		}
	}
}

// send takes what is to go over the stream.
func (l *simLink) send(messages []*raftpb.Message, forwards []frame.Forward) {
	if !l.up {
		l.from.request(func(r *replica.Replica) {
			for _, f := range forwards {
				if f.IsCall() {
					r.Unsent(f.ID)
				}
			}
		})
		if l.greeting {
			l.queue.Messages = append(l.queue.Messages, messages...)
			for _, f := range forwards {
				if !f.IsCall() {
					l.queue.Forwards = append(l.queue.Forwards, f)
				}
			}
		}
		return
	}
	l.transmit(frame.Frame{Messages: messages, Forwards: forwards})
}

func (l *simLink) transmit(f frame.Frame) {
	b, err := f.Encode()
	if err != nil {
		l.s.fail("encode: %w", err)
		return
	}
	l.sent = max(l.sent, l.s.now) + time.Duration(len(b))*time.Second/simWire
	l.last = max(l.last+1, l.sent+l.s.delay())
	l.flight = append(l.flight, simFlight{l.last, b})
	epoch := l.epoch
	l.s.after(l.last-l.s.now, func() {
		if l.epoch == epoch {
			l.pump()
		}
	})
	if l.s.faults.unlucky() {
		l.s.tally.Faults["broken stream"]++
		l.s.after(l.s.draw(time.Millisecond), func() {
			if l.epoch == epoch {
				l.breakStream()
			}
		})
	}
}

// pump delivers what has come by now.
func (l *simLink) pump() {
	for len(l.flight) > 0 && l.flight[0].at <= l.s.now && !l.s.faults.cut(l.from, l.peer) {
		b := l.flight[0].bytes
		l.flight = l.flight[1:]
		l.arrive(b)
	}
}

func (l *simLink) arrive(b []byte) {
	a, to, session := l.from.node, l.peer, l.session
	f, err := frame.Decode(b)
	if err != nil {
		l.s.fail("frame from %s to %s: %w", l.from.name, to.name, err)
		return
	}
	l.s.trace.note(uint64(l.s.now), a, to.node, uint64(len(b)))
	for _, msg := range f.Messages {
		if err := frame.CheckMessage(msg, a, to.node); err != nil {
			l.s.fail("frame from %s to %s: %w", l.from.name, to.name, err)
			return
		}
	}
	arrived := to.local()
	to.inOrder(func(r *replica.Replica) error {
		for _, msg := range f.Messages {
			if err := r.Step(msg); err != nil {
				return err
			}
		}
		for _, msg := range f.Forwards {
			r.Receive(arrived, a, session, msg)
		}
		return nil
	})
}

// breakStream ends the stream; what is under way is lost. Both ends notice, in
// time.
func (l *simLink) breakStream() {
	if !l.up && !l.greeting {
		return
	}
	was, peer, session := l.up, l.peer, l.session
	l.epoch++
	l.up, l.greeting, l.flight, l.queue = false, false, nil, frame.Frame{}
	if !was {
		l.redial()
		return
	}
	life, from := peer.life, l.from
	node := from.node
	l.s.after(l.s.draw(20*time.Millisecond), func() {
		if peer.alive && peer.life == life {
			peer.inOrder(func(r *replica.Replica) error { r.InboundDown(node, session); return nil })
		}
	})
	// The one end that opens the next stream has noticed before that this one ended.
	from.inOrder(func(r *replica.Replica) error {
		r.OutboundDown(l.to, l.cargo())
		return nil
	})
	l.redial()
}

func (l *simLink) cargo() replica.Cargo {
	return replica.Cargo{Raft: l.why == startup.SendsRaft, Calls: l.why == startup.SendsCalls}
}

// part ends the way to a peer that is no member any more, when it has taken what
// is under way, and the stream that comes from there.
func (l *simLink) part() {
	for _, way := range []*simLink{l, l.twin} {
		way.parted = true
		way.from.after(l.s.draw(20*time.Millisecond), func() {
			way.epoch++
			way.up, way.flight = false, nil
			m := l.s.byNode(l.to)
			if m == nil || !m.alive || m.links[l.from.node] == nil {
				return
			}
			for _, back := range []*simLink{m.links[l.from.node], m.links[l.from.node].twin} {
				if back.why == way.why && back.up && back.peer == l.from {
					back.breakStream()
				}
			}
		})
	}
}

// breakLinks ends all streams from and to a member that has died.
func (s *sim) breakLinks(m *simMember) {
	for _, l := range s.linksOf(m) {
		if l.from != m {
			l.breakStream()
			continue
		}
		peer, session, life := l.peer, l.session, 0
		if was := l.up; was {
			life = peer.life
			node := m.node
			s.after(s.draw(20*time.Millisecond), func() {
				if peer.alive && peer.life == life {
					peer.inOrder(func(r *replica.Replica) error { r.InboundDown(node, session); return nil })
				}
			})
		}
		l.epoch++
		l.up, l.greeting, l.flight, l.parted = false, false, nil, true
	}
}

// linksOf are the links from and to a member, in order.
func (s *sim) linksOf(m *simMember) (list []*simLink) {
	for _, from := range s.members {
		if from.r == nil {
			continue
		}
		var nodes []uint64
		for node := range from.links {
			nodes = append(nodes, node)
		}
		slices.Sort(nodes)
		for _, node := range nodes {
			for _, l := range []*simLink{from.links[node], from.links[node].twin} {
				if from == m || l.peer == m || node == m.node {
					list = append(list, l)
				}
			}
		}
	}
	return list
}

// simTransfer is a snapshot on its way.
type simTransfer struct {
	s        *sim
	from, to *simMember
	message  *raftpb.Message
	failures int
	lives    [2]int // of from and to
	bytes    []byte
	over     bool
}

// sendSnapshot sends a snapshot to a peer on a stream of its own.
func (m *simMember) sendSnapshot(o replica.SendOrder) {
	t := &simTransfer{s: m.s, from: m, to: m.s.byNode(o.Message.GetTo()), message: o.Message, failures: o.Failures}
	t.lives[0] = m.life
	m.after(2*m.s.delay(), t.begin)
}

func (t *simTransfer) begin() {
	s, a, b := t.s, t.from, t.to
	meta := t.message.GetSnapshot().GetMetadata()
	if b == nil || !b.alive || b.stopped || s.faults.cut(a, b) || s.faults.cut(b, a) {
		t.end(errors.New("nobody answers"))
		return
	}
	if _, err := a.meets(b, startup.SendsSnapshot); err != nil {
		t.end(err)
		return
	}
	if b.links[a.node] == nil || t.message.GetTerm() < b.r.Status().Term {
		t.end(errors.New("refused"))
		return
	}
	if b.syncing { // the receiver waits for the end of that one
		a.after(simTick, t.begin)
		return
	}
	file, err := a.disk.hold.OpenSnapshot(meta.GetIndex())
	if err != nil {
		t.end(fmt.Errorf("%w: %w", replica.ErrCorruptSnapshot, err))
		return
	}
	t.bytes, err = io.ReadAll(io.NewSectionReader(file, 0, file.Size()))
	a.check(err)
	o := frame.Offer{Size: uint64(len(t.bytes)), Message: t.message}
	encoded, err := o.Encode()
	a.check(err)
	got, err := frame.DecodeOffer(encoded)
	a.check(err)
	a.check(got.Check(a.node, b.node))
	t.message = got.Message
	if old := b.coming; old != nil {
		old.end(errors.New("in favour of a newer one"))
	}
	b.coming, t.lives[1] = t, b.life
	b.inOrder(func(r *replica.Replica) error {
		if meta.GetIndex() <= r.Status().Commit {
			t.offer(nil)
			return nil
		}
		s.after(s.draw(50*time.Millisecond), t.received)
		return nil
	})
}

// received is when all chunks have come.
func (t *simTransfer) received() {
	s, b := t.s, t.to
	switch {
	case t.over:
		return
	case !t.stands() || s.faults.cut(t.from, b) || s.faults.cut(b, t.from) || s.faults.unluckySnapshot():
		t.end(errors.New("broken off"))
		return
	case b.stopped:
		b.late = append(b.late, t.received)
		return
	}
	meta := t.message.GetSnapshot().GetMetadata()
	chunk := func() ([]byte, error) {
		if len(t.bytes) == 0 {
			return nil, io.EOF
		}
		all := t.bytes
		t.bytes = nil
		return all, nil
	}
	state, err := fsm.Receive(context.Background(), b.disk.hold, meta, raftlock.NewStateMachine(), chunk, func(state *fsm.Loaded) error {
		return state.Fits(b.bootstrap.Identity().ClusterID)
	})
	if err != nil {
		s.fail("snapshot from %s to %s: %w", t.from.name, b.name, err)
		return
	}
	s.tally.Installs++
	b.syncing = true
	b.after(s.faults.offerDelay(), func() {
		b.inOrder(func(r *replica.Replica) error {
			if st := r.Status(); t.message.GetTerm() < st.Term && st.Lead != 0 && !st.Leads() {
				s.faults.note("snapshot of an earlier term")
			}
			b.syncing = false
			t.offer(state)
			return nil
		})
	})
}

// offer gives the message to raft, in the loop of the receiver.
func (t *simTransfer) offer(state *fsm.Loaded) {
	t.to.r.OfferSnapshot(t.message, state)
	t.end(nil)
}

func (t *simTransfer) stands() bool {
	return t.from.alive && t.from.life == t.lives[0] && t.to.alive && t.to.life == t.lives[1]
}

// end tells the sender.
func (t *simTransfer) end(err error) {
	if t.over {
		return
	}
	t.over = true
	if t.to != nil && t.to.coming == t {
		t.to.coming = nil
	}
	to, pause := t.message.GetTo(), time.Duration(0)
	a := t.from
	if err != nil {
		t.s.tally.Faults["broken snapshot"]++
		pause = 2 * simElectionTicks * simTick << min(t.failures, 4)
	}
	if a.life != t.lives[0] {
		return // it was started again, and knows nothing of this transfer
	}
	sent := t.s.delay() // the report comes after that, as in package peers
	a.after(sent, func() { a.request(func(r *replica.Replica) { r.SnapshotSent(to, err) }) })
	a.after(sent+t.s.delay()+pause, func() { a.request(func(r *replica.Replica) { r.ReportSnapshot(to, err) }) })
}
