package peers

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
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
	n2   startup.Hello
	id   uint64 // of n2 in raft
}

func newBesieged(tb testing.TB) *besieged {
	tb.Helper()
	return newBesiegedOn(tb, storage.NewMemoryStorage())
}

func newBesiegedOn(tb testing.TB, disk storage.Storage) *besieged {
	tb.Helper()
	b := &besieged{n2: startup.Hello{
		Protocol: frame.Protocol, Entries: int(command.NewestFormat), Target: "n1",
		Identity: storage.Identity{Name: "n2", Incarnation: 7, ClusterName: "c"},
	}}
	hello := b.says(startup.Asks)
	var admitted atomic.Bool
	n := startMember(tb, disk, func(context.Context, string) (Stream, error) {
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
func (b *besieged) says(why startup.Purpose, frames ...[]byte) [][]byte {
	h := b.n2
	h.Frames, h.Snapshot = why == startup.SendsRaft, why == startup.SendsSnapshot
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
	f, err := frame.Decode(said)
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
	f, err := frame.Decode(said)
	if err != nil || len(f.Messages) == 0 {
		return said
	}
	for _, m := range f.Messages {
		m.From, m.To = new(b.id), new(b.node.bootstrap.Identity().NodeID())
	}
	signed, err := f.Encode()
	if err != nil {
		return said
	}
	return signed
}

// overheard is a network on which nobody answers, and what was said there by those who
// bring something.
type overheard struct {
	said chan startup.Hello
}

func (o overheard) Dial(context.Context, string) (Stream, error) {
	return &monologue{said: o.said}, nil
}

// monologue is a dialler's end of such a stream.
type monologue struct{ said chan startup.Hello }

func (m *monologue) Recv() ([]byte, error) { return nil, io.EOF }

func (m *monologue) Close() error { return nil }

func (m *monologue) Send(b []byte) error {
	h, err := startup.DecodeHello(b)
	if err == nil && h.CarriesData() {
		m.said <- h
	}
	return err
}

// Whoever brings something says where everybody is reached: the peer may hear of
// some for the first time, and have to answer one of them before its log says more.
func TestWhoBringsSomethingSaysAddresses(t *testing.T) {
	network := overheard{said: make(chan startup.Hello, 1)}
	n := startMember(t, storage.NewMemoryStorage(), network.Dial)
	n.addN2(t)
	for _, why := range []startup.Purpose{startup.SendsRaft, startup.SendsSnapshot} {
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
	first := b.says(startup.SendsRaft)[0]
	f.Add(byte(0), joinFrames(first, []byte("what is this")))
	f.Add(byte(0), joinFrames([]byte(`{"protocol":1,"entries":1,"name":"n2","target":"n1","members_at":"9","refusal":{"vacant":true}}`)))
	for _, sample := range peerFrames() {
		frame, err := sample.Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(1), joinFrames(frame, frame[:len(frame)/2]))
		f.Add(byte(130), joinFrames(frame)) // signed
	}
	for kind := range raftpb.MessageType_name { // none of which says of when it is
		frame, err := (&frame.Frame{Messages: []*raftpb.Message{{Type: new(raftpb.MessageType(kind))}}}).Encode()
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
			frames = b.says(startup.SendsRaft, frames...)
		case 2:
			frames = b.says(startup.SendsSnapshot, frames...)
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

// A stranger can send hundreds of hellos at once. If each takes long, the member starves. The
// test counts bytes, since they do not depend on the machine.
func TestHelloOfAStrangerCostsLittle(t *testing.T) {
	const size = 120 << 10 // embed lets that much pass
	var keys strings.Builder
	for i := 0; keys.Len() < size; i++ {
		fmt.Fprintf(&keys, `"%x":{},`, i)
	}
	long := strings.Repeat("\x7f", size)
	n := startMember(t, storage.NewMemoryStorage(), nil)
	for what, fields := range map[string]string{
		"a long name":         `"name":"` + long + `"`,
		"a long cluster name": `"cluster_name":"` + long + `"`,
		"a long target":       `"target":"` + long + `"`,
		"no UTF-8":            `"client_address":"` + strings.Repeat("\xff", size) + `"`,
		"many names":          `"initial":[` + strings.Repeat(`"",`, size/3) + `""]`,
		"many wrong values":   `"client_address":"\\","initial":[` + strings.Repeat(`1,`, size/2) + `1]`,
		"many members":        `"members":{` + keys.String() + `"":{}}`,
	} {
		said := fmt.Appendf(nil, `{"protocol":%d,"entries":2,"cluster_name":"c",%s}`, frame.Protocol, fields)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		n.peers.Accept(&recited{frames: [][]byte{said}})
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; took > 4*size {
			t.Errorf("a hello of %d bytes with %s takes %d bytes", len(said), what, took)
		}
	}
}

func TestHelloOfALargeClusterIsNotTooCostly(t *testing.T) {
	h := startup.Hello{Addresses: map[string]string{}}
	h.Members = map[string]storage.MemberID{}
	for i := range 100 {
		h.Name = fmt.Sprintf("%s%02d", strings.Repeat("<", 62), i)
		h.Initial, h.Configured = append(h.Initial, h.Name), append(h.Configured, h.Name)
		h.Members[h.Name] = storage.MemberID{NodeID: 1, Incarnation: 1}
		h.Addresses[h.Name] = strings.Repeat(`",[{\`, 100) + "\xff"
	}
	h.Target, h.ClusterName = h.Name, h.Name
	said, err := h.Encode()
	if err == nil {
		_, err = startup.DecodeHello(said)
	}
	if err != nil {
		t.Error(err)
	}
}

// Whoever can open a connection to a member can say that the cluster knows it with
// another disk, or has removed it. A member that holds data asks the others itself, and
// believes what they answer at the addresses that it knows.
func TestNoHelloEndsAMemberThatHoldsData(t *testing.T) {
	b := newBesieged(t)
	mine := b.node.bootstrap.Hello("n2", startup.Asks)
	for name, forge := range map[string]func(*startup.Hello){
		"another disk": func(h *startup.Hello) { h.Members["n1"] = storage.MemberID{NodeID: 5, Incarnation: 5} },
		"replaced": func(h *startup.Hello) {
			h.Members["n1"], h.MembersAt = storage.MemberID{NodeID: 5, Incarnation: 5}, h.MembersAt+1
		},
		"removed": func(h *startup.Hello) { delete(h.Members, "n1"); h.MembersAt++ },
	} {
		t.Run(name, func(t *testing.T) {
			h := b.n2
			h.Members, h.MembersAt = maps.Clone(mine.Members), mine.MembersAt
			forge(&h)
			said, err := h.Encode()
			if err != nil {
				t.Fatal(err)
			}
			b.node.peers.Accept(&recited{frames: [][]byte{said}})
			b.requireService(t)
		})
	}
}

// wrongCertificate is a stream of somebody whose certificate is good for another host.
type wrongCertificate struct {
	Unguarded
	recited
	asked string
	heard [][]byte
}

func (w *wrongCertificate) SpeaksFor(_, addr string) error {
	w.asked = addr
	return errors.New("certificate is valid for web-1, not somewhere")
}

func (w *wrongCertificate) Send(frame []byte) error {
	w.heard = append(w.heard, frame)
	return nil
}

// Clients may have certificates of the same authority. With one of these nobody is a
// member, nor learns the numbers by which members know each other.
func TestCertificateMustBeThatOfTheMember(t *testing.T) {
	b := newBesieged(t)
	stream := &wrongCertificate{recited: recited{frames: b.says(startup.SendsRaft)}}
	b.node.peers.Accept(stream)
	if stream.asked != "somewhere" || len(stream.heard) != 1 {
		t.Fatalf("asked for %q, %d answers", stream.asked, len(stream.heard))
	}
	answer, err := startup.DecodeHello(stream.heard[0])
	if err != nil || answer.Refusal == nil || answer.ClusterID != 0 || answer.Members != nil {
		t.Errorf("the answer is %+v, %v", answer, err)
	}
	mine := b.node.bootstrap.Hello("n2", startup.Asks)
	if err := mine.CheckAnswer(&answer, "n2"); !errors.Is(err, startup.ErrRefused) {
		t.Errorf("the peer takes it for %v", err)
	}
}

// Nor does it help a client to say that it is somebody unknown, with or without an address.
func TestCertificateOfAStrangerOpensNothing(t *testing.T) {
	b := newBesieged(t)
	n := startMember(t, storage.NewMemoryStorage(), nil)
	for name, address := range map[string]string{"nowhere": "", "at its own host": "web-1:7101"} {
		h := b.n2
		h.Name, h.Incarnation, h.ClusterID, h.MembersAt = "n9", 9, 5, 1<<40
		h.Members = map[string]storage.MemberID{"n1": {NodeID: 8, Incarnation: 8}, "n9": {NodeID: 9, Incarnation: 9}}
		h.Addresses = map[string]string{"n9": address}
		said, err := h.Encode()
		if err != nil {
			t.Fatal(err)
		}
		stream := &wrongCertificate{recited: recited{frames: [][]byte{said}}}
		n.peers.Accept(stream)
		answer, err := startup.DecodeHello(stream.heard[0])
		if err != nil || answer.Refusal == nil || answer.Members != nil {
			t.Errorf("%s: the answer is %+v, %v", name, answer, err)
		}
		if err := n.life.Ctx.Err(); err != nil {
			t.Fatalf("%s: the member has ended: %v", name, context.Cause(n.life.Ctx))
		}
	}
}

// A starting member has the members of its snapshot just before its loop runs. Its log may
// have a replacement that it has not applied yet. So it must not end the newcomer.
func TestStartingMemberIsUnsureOfALostDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		boot := &startup.Config{Name: "n1", ClusterName: "c"}
		start := startup.New(boot, storage.Identity{
			Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
			Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}},
		})
		life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
		defer life.Wait()
		defer life.End(lifetime.ErrClosed)
		idle := loop.New(loop.Config{Life: life, Tick: 50 * time.Millisecond, RequestTimeout: time.Minute})
		p := New(Config{Life: life, Loop: idle, Bootstrap: start, Boot: boot})
		p.AddPeers(&membership.Roster{Index: snapshot.FirstIndex, Members: []membership.Member{ // as Loop.Run does first
			{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
		}})

		hello := startup.New(boot, storage.Identity{Name: "n2", ClusterName: "c", Incarnation: 3}).Hello("n1", startup.Asks)
		answer, _ := p.reply(&hello)
		if r := answer.Refusal; r == nil || r.DiskLost && !r.Unsure {
			t.Errorf("the refusal is %+v, although no majority was asked", r)
		}
	})
}

// The founder of a grown cluster restarts, and another cluster dials it by mistake. Until the
// founder has read its members, its hello says that it is alone. That hello must not end it,
// even if the members are read while it answers.
func TestStartingFounderIsNoSecondCluster(t *testing.T) {
	boot := &startup.Config{Name: "n1", ClusterName: "c"}
	founder := storage.Identity{
		Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
		Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}},
	}
	grown := &membership.Roster{Index: 9, Members: []membership.Member{
		{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
	}}
	foreign := startup.New(boot, storage.Identity{
		Name: "n2", ClusterName: "c", ClusterID: 8, Incarnation: 4, Started: true, Joined: true, JoinedAt: 5,
		Members: map[string]storage.MemberID{"n1": {NodeID: 3, Incarnation: 3}, "n2": {NodeID: 4, Incarnation: 4}},
	}).Hello("n1", startup.SendsRaft)
	life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
	defer life.End(lifetime.ErrClosed)
	idle := loop.New(loop.Config{Life: life})
	for range 200 {
		start := startup.New(boot, founder)
		p := New(Config{Life: life, Loop: idle, Bootstrap: start, Boot: boot})
		var reading sync.WaitGroup
		reading.Go(func() { start.SetMembers(grown) })
		for i := 0; i < 50 && start.Loading(); i++ {
			if _, err := p.reply(&foreign); errors.Is(err, startup.ErrSplit) {
				t.Fatalf("the founder ends: %v", err)
			}
		}
		reading.Wait()
	}
}

// The founder of a grown cluster applies its log again, and has come to where n2 was added.
// It dials n2, whose address now leads to another cluster. That answer must not end it.
func TestFounderThatDialsFromItsOldLogIsNoSecondCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1 := membership.Member{Name: "n1", Node: 1, Incarnation: 1, Voter: true}
		alone := &membership.Roster{Index: 5, Members: []membership.Member{n1, {Name: "n2", Since: 5, Address: "n2"}}}
		grown := &membership.Roster{Index: 9, Members: []membership.Member{n1, {Name: "n2", Node: 2, Incarnation: 2, Voter: true}}}
		refusal, err := (&startup.Hello{Refusal: &startup.Refusal{DiskLost: true}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		dial := func(context.Context, string) (Stream, error) { return &recited{frames: [][]byte{refusal}}, nil }
		for stored, ends := range map[*membership.Roster]bool{grown: false, alone: true} {
			boot := &startup.Config{Name: "n1", ClusterName: "c"}
			start := startup.New(boot, storage.Identity{
				Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
				Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}},
			})
			life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
			New(Config{Life: life, Loop: loop.New(loop.Config{Life: life}), Bootstrap: start, Boot: boot, Stored: stored, Dial: dial}).AddPeers(alone)
			time.Sleep(3 * maxRedial)
			if why := context.Cause(life.Ctx); errors.Is(why, startup.ErrSplit) != ends {
				t.Errorf("with the members of entry %d on its disk, the founder's error is %v", stored.Index, why)
			}
			life.End(lifetime.ErrClosed)
			life.Wait()
		}
	})
}
