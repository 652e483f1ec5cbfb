package observe

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/storage"
)

const (
	// slowWrite is when a disk counts as slow. Every call waits for a write.
	slowWrite = 50 * time.Millisecond
	// slowFor is how long a disk counts as slow after its last write, and how often the
	// log says so.
	slowFor = time.Minute
)

// recentWrites are the last writes of the log. Their median ignores a single stall.
type recentWrites struct {
	took   [5]time.Duration
	late   [5]bool // by isSlow
	count  int
	last   time.Time // the end of the last one
	logged time.Time // the last warning
}

func (w *recentWrites) median() time.Duration {
	sorted, n := w.took, min(w.count, len(w.took))
	slices.Sort(sorted[:n])
	return sorted[n/2]
}

func (w *recentWrites) slow(now time.Time) bool {
	slow := 0
	for _, late := range w.late {
		if late {
			slow++
		}
	}
	return slow > len(w.took)/2 && now.Sub(w.last) < slowFor
}

// isSlow does not blame the disk for a busy host. After its write and after its fsync, the
// goroutine may wait for a processor.
func isSlow(took time.Duration) bool {
	return took > slowWrite && took > slowWrite+2*runqueue.Delay()
}

// Disk returns the median of the last writes, and whether the disk counts as slow.
func (r *Recorder) Disk() (latency time.Duration, slow bool) {
	now := r.clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.disk.median(), r.disk.slow(now)
}

// Timed returns a storage that measures its appends.
func (r *Recorder) Timed(s storage.Storage) storage.Storage {
	if r == nil {
		return s
	}
	return timed{s, r}
}

type timed struct {
	storage.Storage
	recorder *Recorder
}

// Append measures only writes of entries: a new commit index alone needs no fsync.
func (t timed) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return t.Storage.Append(hard, entries)
	}
	r := t.recorder
	begun := r.clock.Now()
	err := t.Storage.Append(hard, entries)
	if median, warn := r.wrote(begun, r.clock.Now()); warn {
		r.logger.Warn("the disk is slow: calls may be slow too", "write_takes", median.Round(time.Millisecond).String(), "slow_above", slowWrite.String())
	}
	return err
}

func (r *Recorder) wrote(begun, now time.Time) (median time.Duration, warn bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w, took := &r.disk, now.Sub(begun)
	r.counts.Disk.Syncs.Observe(took)
	w.took[w.count%len(w.took)], w.last = took, now
	w.late[w.count%len(w.late)] = isSlow(took)
	w.count++
	if !w.slow(now) || !w.logged.IsZero() && now.Sub(w.logged) < slowFor {
		return 0, false
	}
	w.logged = now
	return w.median(), true
}
