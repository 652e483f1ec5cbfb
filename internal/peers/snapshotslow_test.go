package peers_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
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
		c := newFiveMembers(t)
		c.needSnapshot(t, func(d *badFiles) { d.commitTakes.Store(int64(90 * time.Second)) })
		c.requireServes(t, c.names[0], time.Hour) // it may arrive during an election
	})
}

// Each transfer stands still for half a minute, and the offer of a successor breaks it off.
func TestSlowSnapshotIsNotBrokenOffForEver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newFiveMembers(t)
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
