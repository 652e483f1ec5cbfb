package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// The receiving of a snapshot: it is written aside, loaded as it comes, checked and
// made durable by the goroutine of its stream. Only then does raft hear of it. When raft takes it,
// the appender names it in the log, and the loop puts the loaded table in the
// place of its own.

// incoming lets one snapshot come at a time: the one that was offered last.
type incoming struct {
	mu    sync.Mutex
	last  Stream        // of the last offer; it may have ended
	ended chan struct{} // closed when the snapshot that is coming has ended; nil if none is
}

// take breaks the stream of the offer before, waits for the end of the snapshot that is
// coming, and lets another one come; release says that this has ended. A disk that hangs can
// keep the old one for long: it waits until ctx ends.
func (in *incoming) take(ctx context.Context, stream Stream) error {
	in.mu.Lock()
	old := in.last
	in.last = stream
	in.mu.Unlock()
	if old != nil {
		_ = old.Close() // in favour of the newer one
	}
	for {
		in.mu.Lock()
		ended := in.ended
		if ended == nil {
			in.ended = make(chan struct{})
			in.mu.Unlock()
			return nil
		}
		in.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
			return errors.New("the previous snapshot transfer has stalled")
		}
	}
}

func (in *incoming) release() {
	in.mu.Lock()
	defer in.mu.Unlock()
	close(in.ended)
	in.ended = nil
}

// receiveSnapshot takes a snapshot over a stream of a peer. What goes wrong ends
// the stream, never the member.
func (p *Peers) receiveSnapshot(stream Stream, theirs *startup.Hello) error {
	o := p.outboxOf(theirs)
	if o == nil {
		return formerMemberError{startup.Refused("%q is not a member", theirs.Name)}
	}
	ctx, cancel := context.WithCancel(o.ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
	patience := p.life.Clock.AfterFunc(replica.TransferPatience, cancel)
	defer patience.Stop()
	b, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("receive offer: %w", err)
	}
	offer, err := frame.DecodeOffer(b)
	if err == nil {
		err = offer.Check(o.id, p.bootstrap.Identity().NodeID())
	}
	if err != nil {
		return err
	}
	if err := p.checkOffer(offer.Message); err != nil {
		return err // before it breaks off what the present leader sends
	}
	if err := p.incoming.take(ctx, stream); err != nil {
		return transferError{err}
	}
	defer p.incoming.release()
	receiver := &snapshotReceiver{stream: stream, offer: &offer, progress: func() { patience.Reset(replica.TransferPatience) }}
	err = p.takeOffer(receiver)
	receiver.end(err)
	if err != nil {
		return transferError{fmt.Errorf("receive snapshot from %s: %w", theirs.Name, err)}
	}
	return nil
}

// transferError ends a transfer whose offer was valid. The cause may be this member's disk.
type transferError struct{ error }

func (e transferError) Unwrap() error { return e.error }

// takeOffer gives an offered snapshot to raft: whole, or its message alone when
// this member has all of it, which tells the leader.
func (p *Peers) takeOffer(s *snapshotReceiver) error {
	meta := s.offer.Message.GetSnapshot().GetMetadata()
	wanted, err := p.loop.LookInOrder(func(r *replica.Replica) bool { return meta.GetIndex() > r.Status().Commit })
	if err != nil {
		return err
	}
	var state *fsm.Loaded
	if wanted {
		if state, err = p.receiveState(s, meta); err != nil {
			return err
		}
	}
	if !p.loop.DoInOrder(func(r *replica.Replica) { r.OfferSnapshot(s.offer.Message, state) }) {
		return lifetime.ErrClosed
	}
	return nil
}

// checkOffer refuses what a leader of the past offers. It also refuses a further snapshot
// while one waits for the disk: each of them is a whole table in memory. While the log
// hangs it refuses all: the replica may drop them, and their files would fill the disk.
func (p *Peers) checkOffer(m *raftpb.Message) error {
	index := m.GetSnapshot().GetMetadata().GetIndex()
	st, err := p.loop.LookInOrder((*replica.Replica).Status)
	switch {
	case err != nil:
		return err
	case m.GetTerm() < st.Term:
		return startup.Refused("snapshot of term %d in term %d", m.GetTerm(), st.Term)
	case st.Installing && index > st.Commit:
		return transferError{startup.Refused("the previous snapshot is not installed yet: if this repeats, check this member's disk")}
	case st.DiskHangs && index > st.Commit:
		return transferError{startup.Refused("a write to the log has stalled: check this member's disk")}
	}
	return nil
}

func (p *Peers) receiveState(s *snapshotReceiver, meta *raftpb.SnapshotMetadata) (*fsm.Loaded, error) {
	begun := p.life.Clock.Now()
	fits := func(state *fsm.Loaded) error { return state.Fits(p.bootstrap.Identity().ClusterID) }
	state, err := fsm.Receive(p.life.Ctx, p.cfg.Boot.Storage, meta, p.cfg.Boot.NewTable(), s.chunk, fits)
	p.cfg.Recorder.SnapshotReceived(err)
	if err != nil {
		return nil, err
	}
	p.life.Logger.Info("snapshot received", "index", meta.GetIndex(), "bytes", state.Size, "took", p.life.Clock.Now().Sub(begun))
	return state, nil
}

// snapshotReceiver is one transfer.
type snapshotReceiver struct {
	stream   Stream
	offer    *frame.Offer
	came     uint64 // bytes
	progress func()

	owed   atomic.Int64   // answers that are not sent yet
	asking sync.WaitGroup // the goroutine that sends them
}

// ask asks for the next chunk, and does not block. The sender reads no answer while it sends
// chunks, and Send may wait for that.
func (s *snapshotReceiver) ask() {
	if s.owed.Add(1) > 1 {
		return
	}
	s.asking.Go(func() {
		for more := true; more; more = s.owed.Add(-1) > 0 {
			_ = s.stream.Send((&frame.Answer{}).Encode()) // Recv tells of a broken stream
		}
	})
}

// chunk asks for the next chunk and returns it, or io.EOF behind the last one, which is
// answered by the caller.
func (s *snapshotReceiver) chunk() ([]byte, error) {
	left := s.offer.Size - s.came
	if left == 0 {
		return nil, io.EOF
	}
	s.ask()
	chunk, err := s.stream.Recv()
	if err != nil {
		return nil, errors.New("receive chunk: " + err.Error()) // not around io.EOF, which is the end of a snapshot
	}
	s.progress()
	size := uint64(len(chunk))
	if size == 0 || size > min(left, snapshotChunk) {
		return nil, fmt.Errorf("%w: chunk of %d bytes, %d are left", codec.ErrMalformed, size, left)
	}
	s.came += size
	return chunk, nil
}

// end gives the last answer, and takes what is under way until the peer has read it and
// goes: one that waits for its chunks to be taken would not hear that they are refused.
func (s *snapshotReceiver) end(err error) {
	answer := frame.Answer{Done: true}
	if err != nil {
		answer = frame.Answer{Refusal: err.Error()}
	}
	var last sync.WaitGroup
	defer last.Wait()
	last.Go(func() {
		s.asking.Wait()
		_ = s.stream.Send(answer.Encode()) // Recv tells of a broken stream
	})
	for err = nil; err == nil; {
		_, err = s.stream.Recv()
	}
}
