package peers_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
)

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
