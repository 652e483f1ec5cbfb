package testcluster

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
)

// errDiskFails is what a disk that FailDisk broke says.
var errDiskFails = errors.New("testcluster: injected disk failure")

// faults are what a member's disk suffers; they outlive the member's crashes.
type faults struct {
	mu struct {
		sync.Mutex
		mended        chan struct{} // nil while the disk answers; closed when it does again
		fails         error         // what the disk says
		delay, jitter time.Duration
		dice          *rand.Rand // of the delays, and of what a power cut leaves
	}
}

// hang lets writes block from now on; it may be called again.
func (f *faults) hang() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.mended == nil {
		f.mu.mended = make(chan struct{})
	}
}

func (f *faults) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.fails = err
}

func (f *faults) slow(delay, jitter time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.delay, f.mu.jitter = delay, jitter
}

func (f *faults) mend() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.fails = nil
	f.mu.delay, f.mu.jitter = 0, 0
	if f.mu.mended != nil {
		close(f.mu.mended)
		f.mu.mended = nil
	}
}

// pick chooses one of 0 to n.
func (f *faults) pick(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.dice.IntN(n + 1)
}

// next is how long the next write takes, and a channel that is closed when the
// disk answers again, nil if it does.
func (f *faults) next() (time.Duration, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.delay == 0 && f.mu.jitter == 0 {
		return 0, f.mu.mended
	}
	return f.mu.delay + time.Duration(f.mu.dice.Float64()*float64(f.mu.jitter)), f.mu.mended
}

// meet waits as long as a write takes and the disk hangs, or until gone is
// closed, and says whether it fails.
func (f *faults) meet(gone <-chan struct{}) error {
	delay, mended := f.next()
	if delay > 0 {
		timer := time.NewTimer(delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-gone:
			return raftlock.ErrClosed
		}
	}
	if mended != nil {
		select {
		case <-mended:
		case <-gone:
			return raftlock.ErrClosed
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.fails
}

// faultyDisk is one member's hold of its disk, until it is crashed or closed.
type faultyDisk struct {
	*raftlock.MemoryStorage
	faults  *faults
	process process

	mu struct {
		sync.Mutex
		writing bool // an Append of what follows is under way
		hard    *raftpb.HardState
		entries []*raftpb.Entry
	}
}

func newFaultyDisk(disk *raftlock.MemoryStorage, f *faults, p process) *faultyDisk {
	return &faultyDisk{MemoryStorage: disk, faults: f, process: p}
}

// meet waits for process and disk before a write.
func (d *faultyDisk) meet() error { return d.process.write(d.faults) }

// Append implements raftlock.Storage. An empty append is no write, as on a real disk.
func (d *faultyDisk) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if hard == nil && len(entries) == 0 {
		return nil
	}
	d.mu.Lock()
	d.mu.writing, d.mu.hard, d.mu.entries = true, hard, entries
	d.mu.Unlock()
	err := d.meet()
	d.mu.Lock()
	if d.mu.writing = false; err == nil {
		err = d.MemoryStorage.Append(hard, entries)
	}
	d.mu.Unlock()
	d.process.waitWhilePaused() // the answer comes to a process that goes on
	return err
}

// tear takes the disk away in a power cut: of an append that is under way any
// part may be there.
func (d *faultyDisk) tear() *raftlock.MemoryStorage {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.mu.writing {
		d.mu.hard, d.mu.entries = nil, nil
	}
	return d.MemoryStorage.ReopenTorn(d.mu.hard, d.mu.entries, d.faults.pick)
}

// CreateSnapshot implements raftlock.Storage.
func (d *faultyDisk) CreateSnapshot(meta *raftpb.SnapshotMetadata) (raftlock.SnapshotSink, error) {
	if err := d.meet(); err != nil {
		return nil, err
	}
	return d.MemoryStorage.CreateSnapshot(meta)
}

// SaveSnapshot implements raftlock.Storage.
func (d *faultyDisk) SaveSnapshot(meta *raftpb.SnapshotMetadata) error {
	if err := d.meet(); err != nil {
		return err
	}
	return d.MemoryStorage.SaveSnapshot(meta)
}

// InstallSnapshot implements raftlock.Storage.
func (d *faultyDisk) InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error {
	if err := d.meet(); err != nil {
		return err
	}
	return d.MemoryStorage.InstallSnapshot(meta, hard)
}

// HangDisk blocks all writes to member i's disk, like a stalled volume, until MendDisk is called.
// The member keeps running. If it is the leader, it gives up the leadership after two election
// timeouts, or later if the other disks are also slow.
func (c *Cluster) HangDisk(i int) {
	if !c.beforeFault("HangDisk") {
		return
	}
	c.members.list()[i].faults.hang()
}

// FailDisk makes all writes to member i's disk fail until MendDisk is called. The member fails at
// its next write, and Node(i).Err returns the cause. It then counts as crashed, so Restart can
// start it again.
func (c *Cluster) FailDisk(i int) {
	if !c.beforeFault("FailDisk") {
		return
	}
	c.members.list()[i].faults.fail(errDiskFails)
}

// MendDisk undoes HangDisk, FailDisk and DelayDisk for member i. The test's cleanup repairs all
// disks.
func (c *Cluster) MendDisk(i int) {
	if !c.isAlive("MendDisk") {
		return
	}
	c.members.list()[i].faults.mend()
}

// LoseDisk crashes member i if it is running, and erases its disk. After Restart, the member fails
// with raftlock.ErrDiskLost, unless ReplaceMember was first called on another member, or the
// cluster uses [WithReadmit].
func (c *Cluster) LoseDisk(i int) {
	if !c.beforeFault("LoseDisk") {
		return
	}
	m := c.members.list()[i]
	m.busy <- struct{}{}
	defer func() { <-m.busy }()
	c.stop(i, (*faultyDisk).keep)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.disk, m.mu.initial, m.mu.lost = raftlock.NewMemoryStorage(), nil, true
}

// DelayDisk makes each write to member i's disk take delay, plus a random time up to jitter, until
// MendDisk is called. Zero values remove the delay.
func (c *Cluster) DelayDisk(i int, delay, jitter time.Duration) {
	if !c.isAlive("DelayDisk") {
		return
	}
	c.members.list()[i].faults.slow(max(0, delay), max(0, jitter))
}

// LoseUnsynced is like Crash, but simulates a power failure. Unsynced data may be lost, and a write
// in progress may be stored in part, depending on the seed. Synced data is never lost. Use HangDisk
// or DelayDisk to ensure that a write is in progress.
func (c *Cluster) LoseUnsynced(i int) {
	c.tb.Helper()
	if !c.beforeFault("LoseUnsynced") {
		return
	}
	if !c.crash(i, (*faultyDisk).tear) {
		c.tb.Fatalf("testcluster: member %d is already down", i)
	}
}

// keep takes the disk away with all that was written.
func (d *faultyDisk) keep() *raftlock.MemoryStorage { return d.MemoryStorage.Reopen() }
