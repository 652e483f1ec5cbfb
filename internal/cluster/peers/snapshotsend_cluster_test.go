package peers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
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
	handsOverWithBadReads(t, func(d *badFiles) { d.readsHang.Store(true) })
}

func handsOverWithBadReads(t *testing.T, fault func(*badFiles)) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind, healthy, lost := c.names[0], c.names[1:3], c.names[3], c.names[4]
		fault(c.disks[leader])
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
	handsOverWithBadReads(t, func(d *badFiles) { d.readsFail.Store(true) })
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

// slowSink is a snapshot on a disk that may be slow.
type slowSink struct {
	raftlock.SnapshotSink
	disk *badFiles
}

func (s slowSink) Commit(ctx context.Context) error {
	s.disk.take(s.disk.commitTakes.Load())
	return s.SnapshotSink.Commit(ctx)
}

// slowFile is the same for reading.
type slowFile struct {
	raftlock.SnapshotFile
	disk *badFiles
}

func (f slowFile) ReadAt(p []byte, offset int64) (int, error) {
	f.disk.reads.Add(1)
	f.disk.take(f.disk.readTakes.Load())
	if f.disk.chunksFail.Load() {
		return 0, errors.New("input/output error")
	}
	return f.SnapshotFile.ReadAt(p, offset)
}

// take lets some nanoseconds pass, unless the disk is mended.
func (d *badFiles) take(nanoseconds int64) {
	select {
	case <-time.After(time.Duration(nanoseconds)):
	case <-d.mended:
	}
}

// needSnapshot leaves a majority that needs a snapshot for one of its members. slow gets its disk.
func (c *fiveMembers) needSnapshot(t *testing.T, slow func(*badFiles)) {
	behind := c.names[1]
	c.leaveBehind(t, behind)
	slow(c.disks[behind])
	c.network.Isolate(c.names[3])
	c.network.Isolate(c.names[4])
	c.network.Rejoin(behind)
}

// Each leader gives up before the member has synced its snapshot and read it back.
func TestSnapshotOutlivesTheTermOfItsSender(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		c.needSnapshot(t, func(d *badFiles) { d.commitTakes.Store(int64(90 * time.Second)) })
		c.requireServes(t, c.names[0], time.Hour) // it may arrive during an election
	})
}

// Each transfer stands still for half a minute, and the offer of a successor breaks it off.
func TestSlowSnapshotIsNotBrokenOffForEver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		c.needSnapshot(t, func(d *badFiles) { d.createTakes.Store(int64(30 * time.Second)) })
		c.requireServes(t, c.names[0], 15*time.Minute)
	})
}

// Each read of the leader fails after a while. The transfers to two members overlap, so one
// of them has always just begun.
func TestLeaderWhoseSnapshotsFailInTurnHandsOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind, healthy, lost := c.names[0], c.names[1:3], c.names[3], c.names[4]
		c.leaveBehind(t, behind...)
		c.disks[leader].readsFail.Store(true)
		c.disks[leader].openTakes.Store(int64(15 * time.Second))
		c.network.Rejoin(behind[0])
		time.Sleep(10 * time.Second)
		c.network.Isolate(lost)
		c.network.Rejoin(behind[1])
		c.requireServes(t, healthy, 2*time.Minute)
	})
}

// requireReads fails unless a member answers a read within limit.
func (c *fiveMembers) requireReads(t *testing.T, at string, limit time.Duration) {
	t.Helper()
	for begun := time.Now(); time.Since(begun) < limit; time.Sleep(time.Second) {
		if _, err := c.nodes[at].Members(t.Context()); err == nil {
			return
		}
	}
	t.Fatalf("%s is still behind after %v", at, limit)
}

// The sender reads several chunks before it looks at an answer. Together they take longer than
// a transfer may stand still.
func TestSnapshotThatIsReadSlowlyArrives(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		leader, behind := c.names[0], c.names[1]
		c.network.Isolate(behind)
		for i := range 1100 { // for two chunks
			if err := c.acquire(t.Context(), leader, fmt.Sprint(strings.Repeat("x", 250), i)); err != nil {
				t.Fatal(err)
			}
		}
		c.outdateSnapshots(t) // the next one has all locks
		c.disks[leader].readTakes.Store(int64(35 * time.Second))
		c.network.Rejoin(behind)
		c.requireReads(t, behind, 5*time.Minute)
	})
}

// Each read ends, but only after the transfer was broken off.
func TestLeaderWhoseReadsComeTooLateHandsOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		leader, behind := c.names[0], c.names[1]
		c.leaveBehind(t, behind)
		c.disks[leader].readTakes.Store(int64(70 * time.Second))
		c.network.Rejoin(behind)
		c.requireReads(t, behind, 10*time.Minute)
	})
}

// The transfers to a member whose disk hangs fail before the leader reads anything. They do not
// show that the leader's disk works.
func TestMemberThatHangsDoesNotHideALeadersBadDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		leader, behind, hangs := c.names[0], c.names[1], c.names[2]
		c.leaveBehind(t, behind, hangs)
		c.disks[leader].chunksFail.Store(true)
		c.disks[hangs].writesHang.Store(true)
		c.network.Rejoin(behind)
		c.network.Rejoin(hangs)
		c.requireReads(t, behind, 3*time.Minute)
	})
}

// slowTransport is a network whose buffers are full: the sender of a chunk waits.
type slowTransport struct {
	raftlock.Transport
	sendTakes *atomic.Int64
	mended    chan struct{}
}

func (t slowTransport) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	stream, err := t.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return slowStream{stream, t}, nil
}

type slowStream struct {
	raftlock.PeerStream
	of slowTransport
}

func (s slowStream) Send(frame []byte) error {
	if len(frame) == chunkSize {
		select {
		case <-time.After(time.Duration(s.of.sendTakes.Load())):
		case <-s.of.mended:
		}
	}
	return s.PeerStream.Send(frame)
}

// fillTwoChunks makes the leader's next snapshot larger than two chunks.
func (c *fiveMembers) fillTwoChunks(t *testing.T) {
	metadata := map[string]string{}
	for i := range 13 {
		metadata[fmt.Sprint(i)] = strings.Repeat("x", 250)
	}
	for i := range 170 {
		req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i), ClientID: "me", TTL: time.Hour, Metadata: metadata}
		if _, err := c.nodes[c.names[0]].Client().Acquire(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	c.outdateSnapshots(t) // the next one has all locks
}

// The sender looks at no answer until its window is full. If the link is slow, that takes longer
// than a leader lets a transfer stand still, and each successor would begin anew.
func TestSnapshotThatIsSentSlowlyArrives(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newPatientMembers(t)
		behind := c.names[1]
		c.network.Isolate(behind)
		c.fillTwoChunks(t)
		c.sendTakes.Store(int64(38 * time.Second))
		for _, name := range c.names[3:] { // the majority needs the snapshot
			c.network.Isolate(name)
		}
		c.network.Rejoin(behind)
		c.requireReads(t, behind, 10*time.Minute)
	})
}

// After a refusal, the sender reads its whole snapshot to look for damage.
func TestCloseDoesNotWaitForTheCheckOfARefusedSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
		leader, behind := c.names[0], c.names[1]
		c.network.Isolate(behind)
		c.fillTwoChunks(t)
		c.disks[behind].full.Store(true)
		c.disks[leader].readTakes.Store(int64(2 * time.Second))
		c.disks[leader].reads.Store(0)
		c.network.Rejoin(behind)
		for range 100 {
			if time.Sleep(100 * time.Millisecond); c.disks[leader].reads.Load() > 0 {
				break
			}
		}
		if c.disks[leader].reads.Load() == 0 {
			t.Fatal("the leader does not check its snapshot")
		}
		if err := c.nodes[leader].Close(); err != nil {
			t.Error(err)
		}
	})
}
