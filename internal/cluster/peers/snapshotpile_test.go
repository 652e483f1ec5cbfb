package peers_test

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// stuckLog is a disk whose log hangs when it installs a snapshot. Other files still work.
type stuckLog struct {
	*raftlock.MemoryStorage
	mended chan struct{}
	files  atomic.Int32 // snapshots that were begun
	early  atomic.Bool  // appends hang, too
}

func (d *stuckLog) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if d.early.Load() {
		<-d.mended
	}
	return d.MemoryStorage.Append(hard, entries)
}

func (d *stuckLog) CreateSnapshot(meta *raftpb.SnapshotMetadata) (raftlock.SnapshotSink, error) {
	d.files.Add(1)
	return d.MemoryStorage.CreateSnapshot(meta)
}

func (d *stuckLog) InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error {
	<-d.mended
	return d.MemoryStorage.InstallSnapshot(meta, hard)
}

// stuckFollower is a cluster in which one follower has got a snapshot, and cannot install it.
type stuckFollower struct {
	network        *memnet.Network
	leader, behind *raftlock.Node
	name, third    string    // of behind, and of the other follower
	disk           *stuckLog // of behind
}

// newStuckFollower returns after the leader has written for so many rounds of 3 s.
// With early, the log hangs long before the snapshot comes.
func newStuckFollower(t *testing.T, rounds int, early bool) *stuckFollower {
	network, mended := memnet.New(), make(chan struct{})
	names := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
	nodes, disks := map[string]*raftlock.Node{}, map[string]*stuckLog{}
	for name := range names {
		disks[name] = &stuckLog{MemoryStorage: raftlock.NewMemoryStorage(), mended: mended}
		n, err := raftlock.Open(raftlock.Config{
			Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler), Storage: disks[name],
			Transport: network.Transport(name), Snapshots: raftlock.Snapshots{MinLogBytes: 1 << 10, KeepLogBytes: 1 << 10},
		})
		if err != nil {
			t.Fatal(err)
		}
		nodes[name] = n
		t.Cleanup(func() { _ = n.Close() })
	}
	for _, n := range nodes {
		<-n.Ready()
	}
	leader, _ := nodes["n1"].Leader()
	next := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}
	behind := next[leader]
	write := func() {
		for i := range 50 {
			req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i%2), ClientID: "me", TTL: time.Hour}
			if _, err := nodes[leader].Client().Acquire(t.Context(), req); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(3 * time.Second)
	}
	if disks[behind].early.Store(early); early {
		write()
		time.Sleep(5 * time.Minute)
	}
	network.Isolate(behind)
	write()
	network.Rejoin(behind)
	for range rounds {
		write()
	}
	return &stuckFollower{network, nodes[leader], nodes[behind], behind, next[behind], disks[behind]}
}

// A snapshot stays on disk, and in memory as a whole table, until it is installed. A member
// whose log hangs must not collect one for each snapshot that its leader takes.
func TestSnapshotsDoNotPileUpWhileTheLogHangs(t *testing.T) {
	t.Run("in a snapshot", func(t *testing.T) { testSnapshotPile(t, false) })
	t.Run("for so long that the member drops messages", func(t *testing.T) { testSnapshotPile(t, true) })
}

func testSnapshotPile(t *testing.T, early bool) {
	inBubble(t, func(t *testing.T) {
		c := newStuckFollower(t, 10, early)
		if got := c.disk.files.Load(); got > 1 || got == 0 && !early {
			t.Errorf("%d snapshots wait to be installed", got)
		}

		close(c.disk.mended)
		time.Sleep(testsize.Raced(20*time.Second, 2*time.Minute))
		index, want, _ := c.leader.StateHash(t.Context())
		if at, got, err := c.behind.StateHash(t.Context()); err != nil || at != index || got != want {
			t.Errorf("it has the table %x at %d, the leader %x at %d: %v", got, at, want, index, err)
		}
	})
}

// The leader pauses longer after each refused snapshot. It must not wait
// for the end of that pause when it needs the follower for a majority.
func TestFollowerGoesOnAsSoonAsItsLogAnswersAgain(t *testing.T) {
	for _, early := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			c := newStuckFollower(t, testsize.Raced(5, 25), early)
			close(c.disk.mended)
			time.Sleep(2 * time.Second)
			c.network.Isolate(c.third)
			req := &client.AcquireRequest{LockID: "next", ClientID: "me", TTL: time.Hour}
			if _, err := c.leader.Client().Acquire(t.Context(), req); err != nil {
				t.Errorf("two healthy members of three do not serve (early: %v): %v", early, err)
			}
		})
	}
}

// An operator restarts a follower whose log hangs. Then it sends no answer that would end
// the leader's pause.
func TestRestartedFollowerSoonGetsItsSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newStuckFollower(t, testsize.Raced(5, 25), false)
		c.network.Isolate(c.name)
		close(c.disk.mended)
		if err := c.behind.Close(); err != nil {
			t.Fatal(err)
		}
		c.network.Rejoin(c.name)
		m := &member{name: c.name, addresses: inMemory(), disk: c.disk.Reopen(), tap: &tap{Transport: c.network.Transport(c.name)}}
		m.start(t, slog.New(slog.DiscardHandler))
		defer m.stop(t)
		time.Sleep(2 * time.Second)
		c.network.Isolate(c.third)
		time.Sleep(5 * time.Second)
		req := &client.AcquireRequest{LockID: "next", ClientID: "me", TTL: time.Hour}
		if _, err := c.leader.Client().Acquire(t.Context(), req); err != nil {
			t.Errorf("two healthy members of three do not serve: %v", err)
		}
	})
}
