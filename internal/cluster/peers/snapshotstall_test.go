package peers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// badFiles is a disk whose log works, and whose snapshots may not.
type badFiles struct {
	*raftlock.MemoryStorage
	mended                                 chan struct{}
	full, writesHang, readsHang, readsFail atomic.Bool
	createTakes, commitTakes, openTakes    atomic.Int64 // nanoseconds
	readTakes                              atomic.Int64 // likewise, for each chunk
	chunksFail                             atomic.Bool  // it opens a snapshot, and cannot read it
	reads                                  atomic.Int64 // how many reads of snapshots have begun
}

func (d *badFiles) CreateSnapshot(meta *raftpb.SnapshotMetadata) (raftlock.SnapshotSink, error) {
	if d.writesHang.Load() {
		<-d.mended
	}
	if d.full.Load() {
		return nil, errors.New("no space left on device")
	}
	d.take(d.createTakes.Load())
	sink, err := d.MemoryStorage.CreateSnapshot(meta)
	return slowSink{sink, d}, err
}

func (d *badFiles) OpenSnapshot(index uint64) (raftlock.SnapshotFile, error) {
	if d.readsHang.Load() {
		<-d.mended
	}
	d.take(d.openTakes.Load())
	if d.readsFail.Load() {
		return nil, errors.New("input/output error")
	}
	file, err := d.MemoryStorage.OpenSnapshot(index)
	return slowFile{file, d}, err
}

// fiveMembers is a cluster whose first member leads at the start.
type fiveMembers struct {
	network *memnet.Network
	tick    time.Duration
	names   []string
	nodes   map[string]*raftlock.Node
	disks   map[string]*badFiles

	sendTakes atomic.Int64 // nanoseconds, for each full chunk of a snapshot
}

func newFiveMembers(t *testing.T) *fiveMembers { return openFiveMembers(t, 0) }

// newPatientMembers is the same for a test in which minutes pass. Their heartbeats are
// most of its work, so "make race" has a longer tick.
func newPatientMembers(t *testing.T) *fiveMembers {
	return openFiveMembers(t, testsize.Raced(200*time.Millisecond, 0))
}

func openFiveMembers(t *testing.T, tick time.Duration) *fiveMembers {
	c := &fiveMembers{
		network: memnet.New(), tick: tick, names: []string{"n1", "n2", "n3", "n4", "n5"},
		nodes: map[string]*raftlock.Node{}, disks: map[string]*badFiles{},
	}
	addresses, mended := map[string]string{}, make(chan struct{})
	for _, name := range c.names {
		addresses[name] = name
	}
	for _, name := range c.names {
		c.disks[name] = &badFiles{MemoryStorage: raftlock.NewMemoryStorage(), mended: mended}
		n, err := raftlock.Open(raftlock.Config{
			Name: name, InitialCluster: addresses, Logger: slog.New(slog.DiscardHandler), Storage: c.disks[name], TickInterval: tick,
			Transport: slowTransport{c.network.Transport(name), &c.sendTakes, mended},
			Snapshots: raftlock.Snapshots{MinLogBytes: 1 << 10, KeepLogBytes: 1 << 10},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[name] = n
		t.Cleanup(func() { _ = n.Close() })
	}
	t.Cleanup(func() { close(mended) })
	for _, n := range c.nodes {
		<-n.Ready()
	}
	leader, _ := c.nodes["n1"].Leader()
	at := slices.Index(c.names, leader)
	c.names[0], c.names[at] = c.names[at], c.names[0]
	return c
}

func (c *fiveMembers) acquire(ctx context.Context, at, lock string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := c.nodes[at].Client().Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "me", TTL: time.Hour})
	return err
}

// outdateSnapshots lets a member come and go. The leader sends no snapshot from before that.
func (c *fiveMembers) outdateSnapshots(t *testing.T) {
	leader := c.nodes[c.names[0]]
	if err := leader.AddMember(t.Context(), "n6", "n6"); err != nil {
		t.Fatal(err)
	}
	n, err := raftlock.Open(raftlock.Config{
		Name: "n6", InitialCluster: map[string]string{c.names[0]: c.names[0], "n6": "n6"}, Logger: slog.New(slog.DiscardHandler),
		Storage: raftlock.NewMemoryStorage(), Transport: c.network.Transport("n6"), TickInterval: c.tick,
	})
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	if err := errors.Join(n.Close(), leader.RemoveMember(t.Context(), "n6")); err != nil {
		t.Fatal(err)
	}
}

// leaveBehind isolates members, and writes until they need a snapshot.
func (c *fiveMembers) leaveBehind(t *testing.T, names ...string) {
	for _, name := range names {
		c.network.Isolate(name)
	}
	for range 50 {
		if err := c.acquire(t.Context(), c.names[0], "lock"); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Second)
}

func (c *fiveMembers) requireServes(t *testing.T, at string, limit time.Duration) {
	t.Helper()
	begun := time.Now()
	for i := 0; c.acquire(t.Context(), at, fmt.Sprint("next", i)) != nil; i++ {
		if time.Since(begun) > limit {
			t.Fatalf("three healthy members of five do not serve within %v", limit)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// The majority needs two members that lack a snapshot. Only the fourth member can give them one.
func TestLeaderWithoutASnapshotHandsOver(t *testing.T) {
	for name, fault := range map[string]func(*badFiles){
		"its disk is full": func(d *badFiles) { d.full.Store(true) },
		"its write hangs":  func(d *badFiles) { d.writesHang.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newFiveMembers(t)
				leader, behind, healthy, lost := c.names[0], c.names[1:3], c.names[3], c.names[4]
				c.leaveBehind(t, behind...)
				fault(c.disks[leader])
				c.outdateSnapshots(t)
				c.network.Isolate(lost)
				c.network.Rejoin(behind[0])
				c.network.Rejoin(behind[1])
				c.requireServes(t, healthy, 35*time.Second)
			})
		})
	}
}

// The same, but the leader has a snapshot, and reads it for ever.
func TestLeaderThatCannotReadItsSnapshotHandsOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind, healthy, lost := c.names[0], c.names[1:3], c.names[3], c.names[4]
		c.disks[leader].readsHang.Store(true)
		c.leaveBehind(t, behind...)
		c.network.Isolate(lost)
		c.network.Rejoin(behind[0])
		c.network.Rejoin(behind[1])
		c.requireServes(t, healthy, 35*time.Second)
	})
}

// The leader is cut off from two members, and its snapshot for a third one hangs.
func TestSnapshotThatHangsDoesNotKeepALeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind, healthy := c.names[0], c.names[1], c.names[2]
		c.leaveBehind(t, behind)
		c.disks[behind].writesHang.Store(true)
		c.network.Rejoin(behind)
		time.Sleep(2 * time.Second)
		c.cutOff(leader, c.names[3:], nil)
		c.requireServes(t, healthy, 35*time.Second)
	})
}

// The leader reaches only members that lack a snapshot, so none of them can take over.
func TestLeaderWithoutASnapshotAndASuccessorStepsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind := c.names[0], c.names[1:3]
		c.leaveBehind(t, behind...)
		c.disks[leader].full.Store(true)
		c.outdateSnapshots(t)
		c.cutOff(leader, c.names[3:], behind)
		c.requireServes(t, c.names[3], 5*time.Minute) // it may win an election again
	})
}

// Each read of the leader fails at once, also that of a new snapshot.
func TestLeaderWhoseSnapshotsFailHandsOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind, healthy, lost := c.names[0], c.names[1:3], c.names[3], c.names[4]
		c.disks[leader].readsFail.Store(true)
		c.leaveBehind(t, behind...)
		c.network.Isolate(lost)
		c.network.Rejoin(behind[0])
		c.network.Rejoin(behind[1])
		c.requireServes(t, healthy, 35*time.Second)
	})
}

// cutOff cuts a member off from others, and brings back those that were left behind.
func (c *fiveMembers) cutOff(member string, from, behind []string) {
	for _, name := range behind {
		c.network.Rejoin(name)
	}
	for _, far := range from {
		c.network.Cut(member, far)
		c.network.Cut(far, member)
	}
}

// The leader reaches only members that wait for the snapshot that it reads for ever.
func TestLeaderThatCannotReadItsSnapshotStepsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind := c.names[0], c.names[1:3]
		c.disks[leader].readsHang.Store(true)
		c.leaveBehind(t, behind...)
		c.cutOff(leader, c.names[3:], behind)
		c.requireServes(t, behind[0], 15*time.Minute) // it may win an election again
	})
}

// Two members cannot read their snapshots. Neither reaches the third one that has the whole log.
func TestLeadershipDoesNotGoBackAndForth(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		bad, behind, healthy := c.names[:2], c.names[2:4], c.names[4]
		c.leaveBehind(t, behind...)
		for _, name := range bad {
			c.disks[name].readsHang.Store(true)
		}
		c.cutOff(healthy, bad, behind)
		c.requireServes(t, behind[0], 15*time.Minute) // one of the two may win an election again
	})
}

// The majority does not need the member that lacks a snapshot. Its own reads do.
func TestLeaderWithABadDiskDoesNotKeepAMemberBehind(t *testing.T) {
	for name, fault := range map[string]func(*badFiles){
		"its disk is full": func(d *badFiles) { d.full.Store(true) },
		"its reads fail":   func(d *badFiles) { d.readsFail.Store(true) },
		"its read hangs":   func(d *badFiles) { d.readsHang.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newPatientMembers(t)
				leader, behind := c.names[0], c.names[1]
				c.leaveBehind(t, behind)
				fault(c.disks[leader])
				if c.disks[leader].full.Load() {
					c.outdateSnapshots(t)
				}
				c.network.Rejoin(behind)
				for begun := time.Now(); time.Since(begun) < 3*time.Minute; time.Sleep(time.Second) {
					if _, err := c.nodes[behind].Members(t.Context()); err == nil {
						return
					}
				}
				t.Error("a healthy member answers no read")
			})
		})
	}
}

// The only member that can send a snapshot is the last to get each entry.
func TestLeadershipReachesAFarMemberWithAGoodDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		bad, far, behind := c.names[:3], c.names[3], c.names[4]
		c.leaveBehind(t, behind)
		for _, name := range bad {
			c.disks[name].readsFail.Store(true)
			c.network.SetWeather(name, far, memnet.Weather{Delay: 2 * time.Millisecond})
		}
		c.network.Rejoin(behind)
		for begun := time.Now(); time.Since(begun) < 5*time.Minute; time.Sleep(time.Second) {
			if _, err := c.nodes[behind].Members(t.Context()); err == nil {
				return
			}
		}
		t.Error("a healthy member answers no read")
	})
}
