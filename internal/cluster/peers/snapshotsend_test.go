package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

func peerOffer() frame.Offer {
	return frame.Offer{Size: 300, Message: &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(5)),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(uint64(77)), Term: new(uint64(4)), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
		}},
	}}
}

// scriptedPeer is the receiver's end of a stream in the test's own goroutine: it
// answers what it is asked for, never before something is open.
type scriptedPeer struct {
	t       *testing.T
	got     bytes.Buffer
	size    int
	offered bool
	open    int
	most    int
	refuse  string
}

func (p *scriptedPeer) Send(frame []byte) error {
	p.open++
	p.most = max(p.most, p.open)
	if !p.offered {
		p.offered = true
		return nil
	}
	if len(frame) > snapshotChunk {
		p.t.Errorf("chunk of %d bytes", len(frame))
	}
	p.got.Write(frame)
	return nil
}

func (p *scriptedPeer) Recv() ([]byte, error) {
	if p.open == 0 {
		return nil, errors.New("nothing is open")
	}
	p.open--
	a := frame.Answer{Done: p.got.Len() == p.size && p.open == 0, Refusal: p.refuse}
	return a.Encode(), nil
}

func (p *scriptedPeer) Close() error { return nil }

// A sender keeps a window of chunks under way, no more, and sends every byte.
func TestSnapshotSender(t *testing.T) {
	for _, size := range []int{1, snapshotChunk - 1, snapshotChunk, snapshotChunk + 1, 40 * snapshotChunk, 40*snapshotChunk + 7} {
		data := bytes.Repeat([]byte("snapshot"), size/8+1)[:size]
		peer := &scriptedPeer{t: t, size: size}
		progress := 0
		s := &snapshotSender{stream: peer, progress: func() { progress++ }}
		if err := s.run([]byte("offer"), bytes.NewReader(data)); err != nil {
			t.Errorf("%d bytes: %v", size, err)
		}
		if !bytes.Equal(peer.got.Bytes(), data) {
			t.Errorf("%d bytes: %d have come, or others", size, peer.got.Len())
		}
		chunks := (size + snapshotChunk - 1) / snapshotChunk
		if want := min(chunks, snapshotWindow); peer.most != want {
			t.Errorf("%d bytes: %d chunks were open, want %d", size, peer.most, want)
		}
		if progress != chunks+1 {
			t.Errorf("%d bytes: progress was seen %d times, want %d", size, progress, chunks+1)
		}
	}
}

func TestSnapshotSenderFails(t *testing.T) {
	none := func() {}
	peer := &scriptedPeer{t: t, size: 10, refuse: "no space left"}
	err := (&snapshotSender{stream: peer, progress: none}).run(nil, strings.NewReader("0123456789"))
	if !errors.Is(err, startup.ErrRefused) || !strings.Contains(err.Error(), "no space left") || peer.got.Len() > 0 {
		t.Errorf("refused: %v, after %d bytes", err, peer.got.Len())
	}
	broken := fmt.Errorf("read error")
	peer = &scriptedPeer{t: t, size: 10}
	err = (&snapshotSender{stream: peer, progress: none}).run(nil, io.MultiReader(strings.NewReader("01234"), iotest.ErrReader(broken)))
	if !errors.Is(err, broken) {
		t.Errorf("disk: %v", err)
	}
	peer = &scriptedPeer{t: t, size: 11} // it never is done
	err = (&snapshotSender{stream: peer, progress: none}).run(nil, strings.NewReader("0123456789"))
	if !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("short: %v", err)
	}
}

// wire is one end of a stream that holds few frames each way.
type wire struct {
	out, in chan []byte
	closed  chan struct{} // by either end
}

func (w wire) Send(b []byte) error {
	select {
	case w.out <- b:
		return nil
	case <-w.closed:
		return io.EOF
	}
}

func (w wire) Recv() ([]byte, error) {
	select {
	case b := <-w.in:
		return b, nil
	case <-w.closed:
		return nil, io.EOF
	}
}

func (w wire) Close() error { return nil }

// A sender hears that its snapshot is refused also when that shows early, and chunks are
// under way: otherwise it would not look whether its own file is damaged.
func TestSenderHearsOfAnEarlyRefusal(t *testing.T) {
	hearEarlyRefusal(t, 0)
	hearEarlyRefusal(t, 1)
}

func hearEarlyRefusal(t *testing.T, room int) {
	there, back, closed := make(chan []byte, room), make(chan []byte, room), make(chan struct{})
	sender := &snapshotSender{stream: wire{there, back, closed}, progress: func() {}}
	ended := make(chan error, 1)
	go func() {
		ended <- sender.run([]byte("offer"), io.LimitReader(zeros{}, 2*snapshotWindow*snapshotChunk))
		close(closed)
	}()
	receiver := wire{back, there, closed}
	_, _ = receiver.Recv()
	s := &snapshotReceiver{stream: receiver, offer: &frame.Offer{Size: 2 * snapshotWindow * snapshotChunk}, progress: func() {}}
	meta := peerOffer().Message.GetSnapshot().GetMetadata()
	disk := storage.NewMemoryStorage()
	startMember(t, disk, nil)
	_, err := fsm.Receive(t.Context(), disk, meta, NewTable(), s.chunk, func(*fsm.Loaded) error { return nil })
	if !errors.Is(err, codec.ErrMalformed) || s.came != snapshotChunk {
		t.Fatalf("refused after %d bytes: %v", s.came, err)
	}
	s.end(err)
	if err := <-ended; !errors.Is(err, startup.ErrRefused) {
		t.Errorf("the sender hears %v", err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// A Transport may block in Send until the peer reads. The sender reads no answer while it
// sends chunks, so the receiver must not wait for that.
func TestSnapshotPassesAStreamWithLittleRoom(t *testing.T) {
	const size = 2 * snapshotWindow * snapshotChunk
	for _, room := range []int{0, 1, 4} {
		synctest.Test(t, func(t *testing.T) {
			there, back, closed := make(chan []byte, room), make(chan []byte, room), make(chan struct{})
			defer close(closed)
			receiver := wire{back, there, closed}
			s := &snapshotReceiver{stream: receiver, offer: &frame.Offer{Size: size}, progress: func() {}}
			go func() {
				_, err := receiver.Recv()
				for err == nil {
					_, err = s.chunk()
				}
				s.end(nil)
			}()
			sender := &snapshotSender{stream: wire{there, back, closed}, progress: func() {}}
			go func() { _ = sender.run([]byte("offer"), io.LimitReader(zeros{}, size)) }()
			synctest.Wait()
			if s.came != size || !sender.done {
				t.Errorf("with room for %d frames, the transfer stands after %d chunks", room, s.came/snapshotChunk)
			}
		})
	}
}

// The receiver chooses the text of its refusal, and must not choose how long a line is.
func TestRefusalOfASnapshotIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal, err := (&startup.Hello{Refusal: &startup.Refusal{Text: strings.Repeat("x", 1<<19)}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		disk := storage.NewMemoryStorage()
		n := startMember(t, disk, func(context.Context, string) (Stream, error) { return &recited{frames: [][]byte{refusal}}, nil })
		n.addN2(t)
		n.changeN2(t, membership.Change{Kind: membership.Bind, Node: 7})
		for i := range 100 { // enough for a snapshot
			if _, err := n.client().Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me"}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		var newest uint64
		for index := range uint64(200) {
			if file, err := disk.OpenSnapshot(index); err == nil && file.Close() == nil {
				newest = index
			}
		}
		m := peerOffer().Message
		m.To, m.Snapshot.Metadata.Index = new(uint64(7)), &newest
		n.peers.SendSnapshot(replica.SendOrder{Message: m})
		synctest.Wait()
		if n.log.count("by n2: xxx") == 0 || n.log.count(strings.Repeat("x", 2*maxLine)) > 0 {
			t.Errorf("the log is %.200q", n.log.lines)
		}
	})
}
