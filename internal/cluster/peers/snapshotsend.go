package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/storage"
)

// The sending of a snapshot to a peer that lacks more of the log than its leader
// has, on a stream of its own, so that nothing waits for it. After the hellos:
//
//	sender            receiver
//	offer          →
//	               ←  answer: go on, or done when it has no need of it
//	chunk          →
//	               ←  answer: go on            (for each chunk)
//	…
//	               ←  answer: done             (when it is checked and handed to raft)
//
//	offer  = 1 size of the snapshot in bytes, 2 the raft message that it belongs to
//	answer = 1 done, or 2 why it is not taken
//
// A chunk is bytes of the snapshot and nothing else. What was broken off begins
// anew, with the newest snapshot: a part of an old one is of no use.

const (
	snapshotChunk  = 256 << 10
	snapshotWindow = 16 // chunks that may be unanswered

	// resendPause is how many election time-outs pass before a peer is offered a
	// snapshot again after a failure; twice as many after each further one, and
	// no longer than maxResendPause.
	resendPause = 2
	// maxResendPause is short, because the peer may be repaired at any moment, and the
	// majority may need it. The leader does not always hear of the repair.
	maxResendPause = 5 * time.Second
)

// SendSnapshot implements loop.Network.
// After a failure raft hears of it only when the peer may be asked again.
func (p *Peers) SendSnapshot(s replica.SendOrder) {
	to := s.Message.GetTo()
	o := p.directory.Load().byNode[to]
	if o == nil {
		p.loop.Do(func(r *replica.Replica) {
			r.SnapshotSent(to, errRemovedPeer)
			r.ReportSnapshot(to, errRemovedPeer)
		})
		return
	}
	p.life.Go("send snapshot", func() {
		begun := p.life.Clock.Now()
		err := p.transfer(o.ctx, o.name, s.Message)
		p.loop.Do(func(r *replica.Replica) { r.SnapshotSent(to, err) })
		p.cfg.Recorder.SnapshotSent(err)
		switch {
		case err == nil:
			p.life.Logger.Info("snapshot sent", "peer", o.name, "index", s.Message.GetSnapshot().GetMetadata().GetIndex(), "took", p.life.Clock.Now().Sub(begun))
		case o.ctx.Err() == nil:
			p.life.Logger.Warn("failed to send a snapshot", "peer", o.name, "error", fmt.Sprintf("%.*v", maxLine, err))
			_ = p.life.Pause(o.ctx, p.resendPause(s.Failures)) // ended: so has the peer
		}
		p.loop.Do(func(r *replica.Replica) { r.ReportSnapshot(to, err) })
	})
}

func (p *Peers) resendPause(failures int) time.Duration {
	first := resendPause * p.cfg.ElectionTimeout
	return min(first<<min(failures, 10), maxResendPause)
}

// transfer brings a snapshot to a peer. It returns nil when the peer has it, or
// has no need of it; the error is around ErrCorruptSnapshot when nobody could be sent it.
func (p *Peers) transfer(ctx context.Context, name string, m *raftpb.Message) error {
	index := m.GetSnapshot().GetMetadata().GetIndex()
	file, err := p.cfg.Boot.Storage.OpenSnapshot(index)
	if err != nil {
		return fmt.Errorf("%w: open snapshot: %w", replica.ErrCorruptSnapshot, err)
	}
	defer func() { _ = file.Close() }() // it was only read
	if file.Size() == 0 {
		// The receiver would drop this offer without a refusal.
		return fmt.Errorf("%w: snapshot %d is empty", replica.ErrCorruptSnapshot, index)
	}
	err = p.transferFile(ctx, name, &frame.Offer{Size: uint64(file.Size()), Message: m}, file)
	if errors.Is(err, startup.ErrRefused) { // is it the receiver, or the snapshot?
		if damage := checkFile(ctx, file, index); damage != nil && ctx.Err() == nil {
			return fmt.Errorf("%w: snapshot %d: %w", replica.ErrCorruptSnapshot, index, damage)
		}
	}
	return err
}

// checkFile says why a file is not the snapshot of an index, or nil. It stops when ctx ends,
// so that a large snapshot does not delay Close.
func checkFile(ctx context.Context, file storage.SnapshotFile, index uint64) error {
	from := io.NewSectionReader(file, 0, file.Size())
	meta, err := storage.CheckSnapshot(readerFunc(func(b []byte) (int, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		return from.Read(b)
	}))
	if err == nil && meta.GetIndex() != index {
		err = fmt.Errorf("its file has the bytes of snapshot %d", meta.GetIndex())
	}
	return err
}

func (p *Peers) transferFile(ctx context.Context, name string, o *frame.Offer, file storage.SnapshotFile) error {
	stream, _, err := p.greet(ctx, name, startup.SendsSnapshot)
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }() // it has no more to say
	defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
	send := &snapshotSender{stream: stream}
	patience := p.life.Clock.AfterFunc(replica.TransferPatience, func() { _ = stream.Close() })
	defer patience.Stop()
	send.progress = func() {
		patience.Reset(replica.TransferPatience)
		p.loop.Do(func(r *replica.Replica) { r.SnapshotMoved(o.Message.GetTo()) })
	}
	b, err := o.Encode()
	if err != nil {
		return err
	}
	from, left, lastRead := io.NewSectionReader(file, 0, file.Size()), file.Size(), p.life.Clock.Now()
	return send.run(b, readerFunc(func(chunk []byte) (int, error) {
		begun := p.life.Clock.Now()
		n, err := from.Read(chunk)
		waited, took := begun.Sub(lastRead), p.life.Clock.Now().Sub(begun)
		lastRead = begun.Add(took)
		if took >= replica.TransferPatience {
			return 0, fmt.Errorf("the disk took %v for one chunk", took) // it has broken the stream, not the peer
		}
		if left -= int64(n); err != nil && left > 0 {
			return 0, fmt.Errorf("%d bytes are left: %v", left, err) // not around io.EOF, which is the end of a snapshot
		}
		patience.Reset(replica.TransferPatience) // the sender looks at no answer until the window is full
		if waited > took {
			send.progress() // the link is slower than this disk, so another leader would do no better
		}
		return n, err
	}))
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// snapshotSender is one transfer.
type snapshotSender struct {
	stream   Stream
	progress func()
	open     int // chunks that are not answered
	done     bool
}

func (s *snapshotSender) run(offer []byte, from io.Reader) error {
	if err := s.stream.Send(offer); err != nil {
		return fmt.Errorf("send offer: %w", err)
	}
	s.open++
	err := s.answer()
	for more := true; err == nil && !s.done; {
		if more && s.open < snapshotWindow {
			more, err = s.chunk(from)
		} else {
			err = s.answer()
		}
	}
	return err
}

// chunk sends the next bytes; false when there are no more.
func (s *snapshotSender) chunk(from io.Reader) (more bool, err error) {
	b := make([]byte, snapshotChunk) // the stream owns it
	n, err := io.ReadFull(from, b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return false, fmt.Errorf("%w: read snapshot: %w", replica.ErrCorruptSnapshot, err)
	}
	if n == 0 {
		return false, nil
	}
	s.open++
	if err := s.stream.Send(b[:n]); err != nil {
		return false, fmt.Errorf("send snapshot: %w", err)
	}
	return err == nil, nil
}

// answer waits for the answer to what was sent first of all that is open.
func (s *snapshotSender) answer() error {
	if s.open == 0 {
		return fmt.Errorf("%w: the receiver acknowledged all chunks, but did not confirm completion", codec.ErrMalformed)
	}
	b, err := s.stream.Recv()
	if err != nil {
		return fmt.Errorf("send snapshot: %w", err)
	}
	a, err := frame.DecodeAnswer(b)
	if err != nil {
		return err
	}
	s.open--
	s.done = a.Done
	s.progress()
	if a.Refusal != "" {
		return startup.Refused("by the receiver: %s", a.Refusal)
	}
	return nil
}
