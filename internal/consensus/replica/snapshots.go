package replica

import (
	"context"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// snapshots tracks the snapshots that are being taken, sent and installed.
type snapshots struct {
	policy compactionPolicy
	taking bool

	sending  map[uint64]transfer // by peer
	failures map[uint64]int      // of transfers in a row, by peer, since this member was elected
	gaveUpAt uint64              // the commit index at which this member last gave up leading during a transfer

	unreadable map[uint64]int // transfers in a row whose snapshot this member could not read, by peer
	withheld   int            // for how many ticks this leader's disk has kept a snapshot from a peer
	lately     uint64         // the commit index one election timeout before it hands over for that

	offer    *fsm.Loaded   // the leader's snapshot that raft is offered in this turn
	arriving []*fsm.Loaded // those that raft has taken, and that are not installed yet
}

// transfer is a snapshot on its way to a peer.
type transfer struct {
	index uint64 // of the snapshot
	total uint64 // of the compaction policy, when it began

	ticks int // since it began
	moved int // ticks, when the peer last took a part of it
}

// stuckTimeouts is for how many election timeouts a transfer may stand still before it is stuck.
const stuckTimeouts = 40

// maxFailures is after how many failed transfers in a row a leader expects the next one to fail.
const maxFailures = 3

// TransferPatience is how long a transfer may stand still before it is broken off.
const TransferPatience = time.Minute

// stuck reports whether a transfer has stood still for more than limit ticks. A long transfer
// gets more time: at its end, the peer reads all of it back.
func (t transfer) stuck(limit int) bool {
	return t.ticks-t.moved > max(limit, t.moved)
}

// SendOrder is a snapshot that is to be sent to a peer.
type SendOrder struct {
	Message  *raftpb.Message // MsgSnap
	Failures int             // of the transfers to this peer before it
}

func newSnapshots(c Compaction) snapshots {
	return snapshots{
		policy:  newCompactionPolicy(c),
		sending: map[uint64]transfer{}, failures: map[uint64]int{}, unreadable: map[uint64]int{},
	}
}

// taken notes that a snapshot is on disk, and returns up to where the log can be cut. A
// peer that is being sent a snapshot will need the entries after it.
func (s *snapshots) taken(t *TakenSnapshot, followers []uint64) (cut uint64) {
	s.policy.since, s.policy.size = t.total, t.Size
	cut = min(s.policy.cut(t.total, followers), t.Header.Index)
	for _, sent := range s.sending {
		if s.policy.holdsFor(sent) {
			cut = min(cut, sent.index)
		}
	}
	return cut
}

// send takes raft's order to send a snapshot. False means that one is on its way to
// that peer already. raft takes the end of that one for the end of this one.
func (s *snapshots) send(m *raftpb.Message) (SendOrder, bool) {
	if _, underWay := s.sending[m.GetTo()]; underWay {
		return SendOrder{}, false
	}
	s.sending[m.GetTo()] = transfer{index: m.GetSnapshot().GetMetadata().GetIndex(), total: s.policy.total}
	return SendOrder{m, s.failures[m.GetTo()]}, true
}

// tick lets one tick pass.
func (s *snapshots) tick() {
	s.policy.pause = max(0, s.policy.pause-1)
	for to, t := range s.sending {
		t.ticks++
		s.sending[to] = t
	}
}

// moved notes that a peer has taken a part of its snapshot.
func (s *snapshots) moved(to uint64) {
	if t, underWay := s.sending[to]; underWay {
		t.moved = t.ticks
		s.sending[to] = t
	}
}

// moving reports whether a transfer to a voter is under way that is not stuck, and is not
// expected to fail. Transfers that fail may overlap, so that one is always under way.
func (s *snapshots) moving(voters []uint64, limit int) bool {
	for _, to := range voters {
		if t, underWay := s.sending[to]; underWay && !t.stuck(limit) && s.failures[to] < maxFailures {
			return true
		}
	}
	return false
}

// sent notes the end of a transfer, and returns the index of its snapshot.
func (s *snapshots) sent(to uint64, failed bool) (index uint64) {
	index = s.sending[to].index
	delete(s.sending, to)
	if failed {
		s.failures[to]++
	} else {
		delete(s.failures, to)
	}
	return index
}

// accept notes that raft has taken the snapshot that was offered in this turn.
func (s *snapshots) accept(meta *raftpb.SnapshotMetadata) error {
	if s.offer == nil || s.offer.Header.Index != meta.GetIndex() || s.offer.Header.Term != meta.GetTerm() {
		return fmt.Errorf("raft accepted a snapshot {%v} that was not offered", meta)
	}
	s.arriving = append(s.arriving, s.offer)
	return nil
}

// arrived returns the accepted snapshot of an index, and drops it with all older ones.
func (s *snapshots) arrived(index uint64) (*fsm.Loaded, error) {
	for len(s.arriving) > 0 && s.arriving[0].Header.Index < index {
		s.arriving = shift(s.arriving, 1)
	}
	if len(s.arriving) == 0 || s.arriving[0].Header.Index != index {
		return nil, fmt.Errorf("snapshot %d is installed and not loaded", index)
	}
	state := s.arriving[0]
	s.arriving = shift(s.arriving, 1)
	return state, nil
}

// TakenSnapshot is the state at one entry, on its way to the disk. Any goroutine may
// write it. Then the one that writes the log commits it, and the replica is told.
type TakenSnapshot struct {
	Header snapshot.Header
	view   fsm.View
	total  uint64 // of the compaction policy
	Size   uint64 // of the file, once it is written
}

// Write writes the snapshot beside the log, until ctx ends.
func (s *TakenSnapshot) Write(ctx context.Context, to storage.Storage) (err error) {
	s.Size, err = fsm.Save(ctx, to, &s.Header, s.view)
	s.view = nil // it would keep the old pages of the table
	return err
}

// Export writes the snapshot as a backup.
func (s *TakenSnapshot) Export(w io.Writer) error { return s.view.WriteSnapshot(w, s.Header) }

// Commit makes the written snapshot the beginning of the log, on disk and in memory. It
// must be called between two writes of the log.
func (s *TakenSnapshot) Commit(disk storage.Storage, log *raft.MemoryStorage) error {
	meta := s.Header.Meta()
	if err := disk.SaveSnapshot(meta); err != nil {
		return err
	}
	newest, err := log.Snapshot()
	if err == nil && newest.GetMetadata().GetIndex() < meta.GetIndex() { // else the leader has sent a newer one
		_, err = log.CreateSnapshot(meta.GetIndex(), meta.GetConfState(), nil)
	}
	return err
}
