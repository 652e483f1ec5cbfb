package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// slowDisk is a disk whose snapshots take for ever to be read back.
type slowDisk struct {
	*storage.MemoryStorage
	reads chan struct{} // one for each that has begun
}

func (d *slowDisk) CreateSnapshot(meta *raftpb.SnapshotMetadata) (storage.SnapshotSink, error) {
	sink, err := d.MemoryStorage.CreateSnapshot(meta)
	return &slowSink{sink, d.reads}, err
}

type slowSink struct {
	storage.SnapshotSink
	reads chan struct{}
}

func (s *slowSink) Commit(ctx context.Context) error {
	s.reads <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// chunksOf is a leader that sends a snapshot.
type chunksOf struct {
	Stream
	left []byte
}

func (c *chunksOf) Send([]byte) error { return nil }

func (c *chunksOf) Recv() ([]byte, error) {
	chunk := c.left[:min(len(c.left), snapshotChunk)]
	c.left = c.left[len(chunk):]
	return chunk, nil
}

// receive has a member receive an empty table of its own cluster.
func receive(t *testing.T, m *testMember, index uint64, newest command.Format) error {
	header := snapshot.Header{
		Format: newest, Cluster: m.bootstrap.Identity().ClusterID, Index: index, Term: 5, Conf: snapshot.Conf{Voters: []uint64{1}},
	}
	var b bytes.Buffer
	if err := NewTable().View().WriteSnapshot(&b, header); err != nil {
		t.Error(err)
	}
	s := &snapshotReceiver{stream: &chunksOf{left: b.Bytes()}, offer: &frame.Offer{Size: uint64(b.Len())}, progress: func() {}}
	_, err := m.peers.receiveState(s, header.Meta())
	return err
}

// A large snapshot that is read back, an own one or one from the leader, does not
// hold up the end of a member.
func TestCloseEndsTheReadingBack(t *testing.T) {
	disk := &slowDisk{storage.NewMemoryStorage(), make(chan struct{}, 10)}
	m := startMember(t, disk, nil)
	received := make(chan error, 1)
	go func() {
		received <- receive(t, m, 77, command.NewestFormat)
	}()
	<-disk.reads
	for i := 0; len(disk.reads) == 0; i++ { // until an own one is due
		_, err := m.client().Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me"})
		if err != nil {
			t.Fatal(err)
		}
	}
	m.close()
	if err := <-received; !errors.Is(err, context.Canceled) {
		t.Errorf("the one from the leader: %v", err)
	}
}

// A snapshot that this member cannot go on from leaves nothing on its disk, however
// often one is offered: a build that is too old is offered each new one of the leader.
func TestRefusedSnapshotsLeaveNoFile(t *testing.T) {
	disk := storage.NewMemoryStorage()
	m := startMember(t, disk, nil)
	for index := uint64(77); index < 80; index++ {
		if err := receive(t, m, index, command.NewestFormat+1); !errors.Is(err, codec.ErrUnknownFormat) {
			t.Fatalf("a snapshot of a newer format: %v", err)
		}
		if _, err := disk.OpenSnapshot(index); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the refused snapshot %d is kept: %v", index, err)
		}
	}
}

// lateClose is a stream whose first Close returns only when the test says so.
type lateClose struct {
	silentStream
	next chan chan struct{} // the next Close takes one, and returns when that is closed
}

func (s *lateClose) Close() error {
	select {
	case until := <-s.next:
		<-until
	default:
	}
	return s.silentStream.Close()
}

// A disk hangs in one snapshot. The leader offers another one, and then the next leader does.
// When the disk goes on, the last offer gets to run first.
func TestSnapshotThatWasOfferedLastIsNotBrokenOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in incoming
		until := make(chan struct{})
		hanging := &lateClose{silentStream{closed: make(chan struct{})}, make(chan chan struct{}, 1)}
		hanging.next <- until
		if err := in.take(t.Context(), hanging); err != nil {
			t.Fatal(err)
		}
		var offers sync.WaitGroup
		defer offers.Wait()
		offer := func() *silentStream {
			s := &silentStream{closed: make(chan struct{})}
			offers.Go(func() {
				if in.take(t.Context(), s) == nil {
					<-s.closed
					in.release()
				}
			})
			synctest.Wait()
			return s
		}
		earlier, last := offer(), offer()
		in.release()
		synctest.Wait()
		close(until)
		synctest.Wait()
		select {
		case <-last.closed:
			t.Error("an earlier offer has broken off the last one")
		default:
		}
		_, _ = earlier.Close(), last.Close() // they cannot fail
	})
}

// sendSnapshot has n2 send an empty table with the given configuration.
func (b *besieged) sendSnapshot(t *testing.T, index uint64, conf snapshot.Conf) snapshot.Header {
	t.Helper()
	id := b.node.bootstrap.Identity()
	header := snapshot.Header{
		Format: command.NewestFormat, Cluster: id.ClusterID, Index: index, Term: 5,
		Conf: conf, Members: *b.node.peers.directory.Load().roster,
	}
	var file bytes.Buffer
	if err := NewTable().View().WriteSnapshot(&file, header); err != nil {
		t.Fatal(err)
	}
	offer, err := (&frame.Offer{Size: uint64(file.Len()), Message: &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(b.id), To: new(id.NodeID()), Term: new(header.Term),
		Snapshot: &raftpb.Snapshot{Metadata: header.Meta()},
	}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	b.node.peers.Accept(&recited{frames: b.says(startup.SendsSnapshot, offer, file.Bytes())})
	return header
}

// fullDisk has no room for snapshots.
type fullDisk struct{ *storage.MemoryStorage }

func (fullDisk) CreateSnapshot(*raftpb.SnapshotMetadata) (storage.SnapshotSink, error) {
	return nil, errors.New("no space left")
}

// stalledDisk installs no snapshot until it is mended.
type stalledDisk struct {
	*storage.MemoryStorage
	mended chan struct{}
}

func (d stalledDisk) InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error {
	<-d.mended
	return d.MemoryStorage.InstallSnapshot(meta, hard)
}

// The warning about a peer's connection sends an operator to addresses and secrets.
func TestSnapshotThatCannotBeStoredIsNotBlamedOnTheConnection(t *testing.T) {
	for cause, diskOf := range map[string]func(mended chan struct{}) storage.Storage{
		"no space left":     func(chan struct{}) storage.Storage { return fullDisk{storage.NewMemoryStorage()} },
		"not installed yet": func(mended chan struct{}) storage.Storage { return stalledDisk{storage.NewMemoryStorage(), mended} },
	} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mended := make(chan struct{})
				defer close(mended)
				b := newBesiegedOn(t, diskOf(mended))
				for _, index := range []uint64{77, 99} {
					b.sendSnapshot(t, index, snapshot.Conf{Voters: []uint64{b.id, b.node.bootstrap.Identity().NodeID()}})
					synctest.Wait()
				}
				if log := &b.node.log; log.count("failed to receive a snapshot") != 1 || log.count(cause) != 1 || log.count("rejected or broken") != 0 {
					t.Errorf("the log is %q", log.lines)
				}
				if err := b.node.life.Ctx.Err(); err != nil {
					t.Errorf("the member has ended: %v", err)
				}
			})
		})
	}
}

// raft panics on a configuration that it could not have made.
func TestSnapshotWithAnImpossibleConfigurationIsRefused(t *testing.T) {
	for name, confOf := range map[string]func(self uint64) snapshot.Conf{
		"a voter that is a learner": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{7, self}, Learners: []uint64{self}}
		},
		"next learners without a change": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{self}, Next: []uint64{7}}
		},
		"leaving no change": func(self uint64) snapshot.Conf { return snapshot.Conf{Voters: []uint64{self}, AutoLeave: true} },
		"a reserved id": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{self}, Learners: []uint64{raft.LocalAppendThread}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBesieged(t)
			header := b.sendSnapshot(t, 77, confOf(b.node.bootstrap.Identity().NodeID()))
			if st, err := b.node.loop.LookInOrder((*replica.Replica).Status); err != nil || st.Commit >= header.Index {
				t.Fatalf("the snapshot was taken: %v %.200s", err, b.node.log.panics())
			}
			b.requireService(t)
		})
	}
}
