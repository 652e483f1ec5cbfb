package arbitration

import (
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// State is what an instance knows of its arbiter. The instance stores it under its own lock, so that it changes
// together with Stored. Outside this package, only the five events at the end of this file can change it.
type State struct {
	keys     *secret.Keyring // of Stored.Secret, or nil
	known    *mandate.Record // the newest that it has seen
	lastRead *mandate.Record // or written
	ownNonce uint64          // of its last write, which may have failed
	// metOneWithout: it has heard an instance that knows a cluster, and has no arbiter.
	metOneWithout bool
	asked         bool // its first read has ended
	// proved: it has read the record, and written it if that is off. Until then it takes no seat.
	proved      bool
	unreadable  bool // the last read has failed
	lacksSecret bool // of the cluster whose record it has read last

	readTime time.Duration // of the last read that was answered

	failure      error // of the last visit
	failingSince time.Time
	failedAt     time.Time // of the last failure, also after it has ended
	obstacle     error     // to a takeover
	obstacleAt   time.Time
	// countedDownAt is its last visit at which it was about to take over.
	countedDownAt time.Time
	// takeoverAt is the end of its countdown. It is zero once it has seen a renewal or a leader.
	takeoverAt time.Time
	unreached  error // why the record's writer does not answer

	// A leader notes the locks that wait after a takeover, and the TTL for which all would wait if too many had long ones.
	reserved map[string]time.Duration
	overflow time.Duration

	mandateOf   *Seat
	mandateFrom clock.Mark
	mandate     time.Duration

	// manual is an operator's recovery that the record does not know yet, and recovered is the generation that it has ended.
	manual    mandate.Takeover
	recovered int64
}

// Known is the newest record of its own cluster that the instance has seen, or nil. Nobody may change it.
func (s State) Known() *mandate.Record { return s.known }

// RollCall is that of the record which the instance has read or written last.
func (s State) RollCall() mandate.RollCall {
	if s.lastRead == nil {
		return mandate.RollCall{}
	}
	return s.lastRead.RollCall
}

// Failure is the error of the last visit to the arbiter.
func (s State) Failure() error { return s.failure }

// WasAsked reports whether the first read of the record has ended.
func (s State) WasAsked() bool { return s.asked }

// IsUnreadable reports whether the last read of the record has failed.
func (s State) IsUnreadable() bool { return s.unreadable }

// ReadTime is how long the arbiter has last taken to answer a read.
func (s State) ReadTime() time.Duration { return s.readTime }

// MetOneWithout notes that the instance has heard another one that knows a cluster, and has no arbiter.
func (s *State) MetOneWithout() { s.metOneWithout = true }

// WriterAnswered notes the outcome of a request to the record's last writer.
func (s *State) WriterAnswered(err error) { s.unreached = err }

// Recovered notes an operator's recovery, which has ended a generation. The next renewal records it.
func (s *State) Recovered(by mandate.Takeover, ended int64) { s.manual, s.recovered = by, ended }

// TookOver notes that the instance begins the generation which it has claimed.
func (s *State) TookOver() { s.manual, s.recovered, s.unreached = mandate.Takeover{}, 0, nil }

// StartedOver notes that the instance has forgotten its cluster.
func (s *State) StartedOver() { *s = State{asked: true, keys: s.keys} }
