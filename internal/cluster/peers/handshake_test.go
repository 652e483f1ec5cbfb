package peers

import (
	"context"
	"encoding/binary"
	"io"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/storage"
)

// recited is a peer's end of a stream that says its frames and goes.
type recited struct{ frames [][]byte }

func (r *recited) Send([]byte) error { return nil }

func (r *recited) Close() error { return nil }

func (r *recited) Recv() ([]byte, error) {
	if len(r.frames) == 0 {
		return nil, io.EOF
	}
	frame := r.frames[0]
	r.frames = r.frames[1:]
	return frame, nil
}

// besieged is a member alone, to whose cluster n2 has been admitted, for which the
// test speaks.
type besieged struct {
	node *testMember
	n2   bootstrap.Hello
	id   uint64 // of n2 in raft
}

func newBesieged(tb testing.TB) *besieged {
	tb.Helper()
	b := &besieged{n2: bootstrap.Hello{
		Protocol: bootstrap.NewestProtocol, Entries: int(command.NewestFormat), Target: "n1",
		Identity: storage.Identity{Name: "n2", Incarnation: 7, ClusterName: "c"},
	}}
	hello := b.says(bootstrap.Asks)
	var admitted atomic.Bool
	n := startMember(tb, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) {
		if admitted.Load() {
			return nil, io.ErrClosedPipe
		}
		return &recited{frames: hello}, nil // n2 answers that it waits
	})
	b.node = n
	n.addN2(tb)
	n.peers.Accept(&recited{frames: hello}) // it comes to its place
	admitted.Store(true)
	way := n.peers.directory.Load().byName["n2"]
	if way == nil {
		tb.Fatalf("n2 was not admitted: %q", b.node.log.lines)
	}
	b.id = way.id
	id := n.bootstrap.Identity()
	b.n2.ClusterID, b.n2.Members = id.ClusterID, id.Members
	return b
}

// says is the frames of a stream of n2: its hello for an purpose, then others.
func (b *besieged) says(why bootstrap.Purpose, frames ...[]byte) [][]byte {
	h := b.n2
	h.Frames, h.Snapshot = why == bootstrap.SendsRaft, why == bootstrap.SendsSnapshot
	first, err := h.Encode()
	if err != nil {
		panic(err) // strings and numbers
	}
	return append([][]byte{first}, frames...)
}

// harmless reports whether a frame is none that a member in its right mind must
// believe: a peer that was admitted is trusted in what it says of raft's present
// and of who shall be a member.
func (b *besieged) harmless(said []byte) bool {
	present := func(m *raftpb.Message) bool { return m.GetTerm() > 1 }
	if o, err := frame.DecodeOffer(said); err == nil && present(o.Message) {
		return false
	}
	f, err := frame.Decode(said, command.NewestFormat)
	if err != nil {
		return true
	}
	for _, m := range f.Messages {
		if present(m) {
			return false
		}
	}
	for _, m := range f.Forwards {
		if m.Kind == frame.Change {
			return false
		}
	}
	return true
}

// sign makes a frame's raft messages those of n2 to n1, or none would be taken.
func (b *besieged) sign(said []byte) []byte {
	f, err := frame.Decode(said, command.NewestFormat)
	if err != nil || len(f.Messages) == 0 {
		return said
	}
	for _, m := range f.Messages {
		m.From, m.To = new(b.id), new(b.node.bootstrap.Identity().NodeID())
	}
	signed, err := f.Encode(command.NewestFormat)
	if err != nil {
		return said
	}
	return signed
}

// overheard is a network on which nobody answers, and what was said there by those who
// bring something.
type overheard struct {
	said chan bootstrap.Hello
}

func (o overheard) Dial(context.Context, string) (Stream, error) {
	return &monologue{said: o.said}, nil
}

// monologue is a dialler's end of such a stream.
type monologue struct{ said chan bootstrap.Hello }

func (m *monologue) Recv() ([]byte, error) { return nil, io.EOF }

func (m *monologue) Close() error { return nil }

func (m *monologue) Send(b []byte) error {
	h, err := bootstrap.DecodeHello(b)
	if err == nil && h.CarriesData() {
		m.said <- h
	}
	return err
}

// Whoever brings something says where everybody is reached: the peer may hear of
// some for the first time, and have to answer one of them before its log says more.
func TestWhoBringsSomethingSaysAddresses(t *testing.T) {
	network := overheard{said: make(chan bootstrap.Hello, 1)}
	n := startMember(t, storage.NewMemoryStorage(), network.Dial)
	n.addN2(t)
	for _, why := range []bootstrap.Purpose{bootstrap.SendsRaft, bootstrap.SendsSnapshot} {
		if _, _, err := n.peers.greet(t.Context(), "n2", why); err == nil {
			t.Fatal("nobody has answered")
		}
		h := <-network.said
		if want := map[string]string{"n1": "here", "n2": "somewhere"}; !maps.Equal(h.Addresses, want) {
			t.Errorf("errand %d: the addresses are %v, want %v", why, h.Addresses, want)
		}
	}
}

// requireService checks that the member lives and grants.
func (b *besieged) requireService(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if said := b.node.log.panics(); said != "" {
		t.Fatal(said)
	}
	got, err := b.node.client().Acquire(ctx, &client.AcquireRequest{LockID: "the member's own", ClientID: "me"})
	if err != nil {
		t.Fatalf("the member does not serve: %v; %v", err, context.Cause(b.node.life.Ctx))
	}
	if _, err := b.node.client().Release(ctx, &client.ReleaseRequest{LockID: "the member's own", ClientID: "me", Version: got.Lock.Version}); err != nil {
		t.Fatalf("the member does not serve: %v; %v", err, context.Cause(b.node.life.Ctx))
	}
}

// cutFrames reads frames out of bytes, each behind its length in two bytes; the
// last one is as long as it is.
func cutFrames(b []byte) (frames [][]byte) {
	for len(b) > 2 {
		size := min(int(binary.BigEndian.Uint16(b)), len(b)-2)
		frames, b = append(frames, b[2:2+size]), b[2+size:]
	}
	return frames
}

func joinFrames(frames ...[]byte) (b []byte) {
	for _, frame := range frames {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(frame))), frame...)
	}
	return b
}

// FuzzPeer: whatever a peer says on a stream, from its first word on, or after a
// hello for frames or for a snapshot, ends the stream at most: the goroutine that
// serves it comes back, and the member goes on.
func FuzzPeer(f *testing.F) {
	b := newBesieged(f)
	first := b.says(bootstrap.SendsRaft)[0]
	f.Add(byte(0), joinFrames(first, []byte("what is this")))
	f.Add(byte(0), joinFrames([]byte(`{"protocol":1,"entries":1,"name":"n2","target":"n1","members_at":"9","refusal":{"vacant":true}}`)))
	for _, sample := range peerFrames() {
		frame, err := sample.Encode(command.NewestFormat)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(1), joinFrames(frame, frame[:len(frame)/2]))
		f.Add(byte(130), joinFrames(frame)) // signed
	}
	for kind := range raftpb.MessageType_name { // none of which says of when it is
		frame, err := (&frame.Frame{Messages: []*raftpb.Message{{Type: new(raftpb.MessageType(kind))}}}).Encode(command.NewestFormat)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(130), joinFrames(frame))
	}
	o := peerOffer()
	o.Message.Term = new(uint64)
	offered, err := o.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(byte(2), joinFrames(offered, []byte("chunk"), nil))
	f.Fuzz(func(t *testing.T, errandByte byte, said []byte) {
		frames := cutFrames(said)
		for i := range frames {
			if errandByte >= 128 {
				frames[i] = b.sign(frames[i])
			}
			if !b.harmless(frames[i]) {
				return
			}
		}
		switch errandByte % 3 {
		case 1:
			frames = b.says(bootstrap.SendsRaft, frames...)
		case 2:
			frames = b.says(bootstrap.SendsSnapshot, frames...)
		}
		b.node.peers.Accept(&recited{frames: frames})
		b.requireService(t)
	})
}

// peerFrames are frames of each kind, for the fuzzer to begin with.
func peerFrames() (frames []frame.Frame) {
	for _, m := range []frame.Forward{
		{Kind: frame.Call, ID: 1, Cmd: command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Wait: true, Metadata: command.Metadata{{Key: "k", Value: "v"}}}},
		{Kind: frame.Read, ID: 2},
		{Kind: frame.Leave, ID: 1, How: frame.Cancelled},
		{Kind: frame.Queued, ID: 3},
		{Kind: frame.Result, ID: 4, Result: command.Result{Lock: command.Lock{ID: "a", Owner: "me", Version: 7}}, Remaining: 5, Timed: true},
		{Kind: frame.Index, ID: 5, Index: 9, Now: 10},
		{Kind: frame.Failed, ID: 6, Failure: failure.Elsewhere},
	} {
		frames = append(frames, frame.Frame{Forwards: []frame.Forward{m}})
	}
	app := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: new(uint64(1)), Entries: []*raftpb.Entry{{Index: new(uint64(1)), Data: []byte("x")}}}
	return append(frames, frame.Frame{Messages: []*raftpb.Message{app}})
}
