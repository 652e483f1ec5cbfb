package observe

import (
	"log/slog"
	"maps"
	"sync"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/metrics"
)

// Recorder has the counts of one member. It may be used concurrently. A nil Recorder
// takes all reports and drops them.
type Recorder struct {
	clock  clock.Clock
	logger *slog.Logger

	expiries, groupExpiries, refusals, forced loglimit.Limiter

	history history

	mu     sync.Mutex
	counts metrics.Member
	disk   recentWrites
}

// Refusal is why a peer was refused.
type Refusal string

// The reasons. They are the values of a metric's label.
const (
	Certificate Refusal = "certificate"
	DiskLost    Refusal = "disk_lost"
	Removed     Refusal = "removed"
	NotStarted  Refusal = "not_started"
	Mismatch    Refusal = "mismatch"
)

// New returns a recorder whose counts are all zero.
func New(c clock.Clock, logger *slog.Logger) *Recorder {
	r := &Recorder{clock: c, logger: logger}
	r.history.started = c.Now().UnixMicro()
	r.history.since = r.history.started
	r.counts.PeerRefusals = map[string]uint64{}
	for _, why := range []Refusal{Certificate, DiskLost, Removed, NotStarted, Mismatch} {
		r.counts.PeerRefusals[string(why)] = 0 // Prometheus sees an increase only in a series that exists
	}
	return r
}

// Read returns a copy of the counts. The fields that describe a state are empty.
func (r *Recorder) Read() metrics.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := r.counts
	counts.PeerRefusals = maps.Clone(counts.PeerRefusals)
	return counts
}

func (r *Recorder) count(change func(*metrics.Member)) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.counts)
}

// NewLeader counts a leader that this member has learned of.
func (r *Recorder) NewLeader() { r.count(func(m *metrics.Member) { m.Raft.LeaderChanges++ }) }

// LockLost counts a hold of a client in this process that was lost.
func (r *Recorder) LockLost() { r.count(func(m *metrics.Member) { m.LocksLost++ }) }

// AcquireShed counts an acquire that has got no place because of an overload.
func (r *Recorder) AcquireShed() { r.count(func(m *metrics.Member) { m.AcquiresShed++ }) }

// Readmitted counts a member that this leader has let come back with an empty disk.
func (r *Recorder) Readmitted() { r.count(func(m *metrics.Member) { m.Readmissions++ }) }

// PeerRefused counts a peer's connection that this member has refused.
func (r *Recorder) PeerRefused(why Refusal) {
	r.count(func(m *metrics.Member) { m.PeerRefusals[string(why)]++ })
}

// SnapshotTaken counts an attempt to take a snapshot. err is how it ended.
func (r *Recorder) SnapshotTaken(err error) {
	r.count(func(m *metrics.Member) { add(&m.Snapshots.Taken, err) })
}

// SnapshotSent counts an attempt to send a snapshot.
func (r *Recorder) SnapshotSent(err error) {
	r.count(func(m *metrics.Member) { add(&m.Snapshots.Sent, err) })
}

// SnapshotReceived counts an attempt to receive a snapshot.
func (r *Recorder) SnapshotReceived(err error) {
	r.count(func(m *metrics.Member) { add(&m.Snapshots.Received, err) })
}

func add(to *metrics.Results, err error) {
	if err == nil {
		to.OK++
	} else {
		to.Failed++
	}
}
