package mandate

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
	"github.com/raftlock/raftlock/internal/cluster/workcopy"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// TakeoverReason says why a generation may begin. The values are stored, and are those of a metric's label.
type TakeoverReason string

// The reasons.
const (
	Bootstrap TakeoverReason = "bootstrap"
	WasClosed TakeoverReason = "closed"
	LastOfTwo TakeoverReason = "pair"
	Abandoned TakeoverReason = "abandoned"
	Manual    TakeoverReason = "manual"
)

// Candidate is an instance without a leader.
type Candidate struct {
	// Known is the newest record that it has seen; it may be nil.
	Known *Record
	// Unchanged is that of its Watch. Interval is its RenewalInterval.
	Unchanged, Interval time.Duration
	// Alone is its raft id if it has waited long enough for another voter. Otherwise it is 0.
	Alone        uint64
	KnowsCluster bool
}

// ErrOff is why nobody takes over a record that is off.
var ErrOff = errors.New("the arbiter is off, because an instance without it was a member: if all voters are gone for good, " +
	"run `raftlock recover --live`, or delete the record and restart the instances")

// MayTakeOver returns why the candidate may replace the record now. read is nil if that is missing.
// Otherwise the error says what it waits for.
func MayTakeOver(read *Record, c Candidate) (TakeoverReason, error) {
	if read == nil && c.Known == nil {
		if c.KnowsCluster {
			return "", errors.New("the arbiter has no record of this cluster: restart voters to restore the quorum, or run `raftlock recover --live`")
		}
		if c.Unchanged < 3*c.Interval { // a living cluster would write a deleted record again
			return "", errors.New("the arbiter has no record, so a cluster is bootstrapped in a few seconds")
		}
		return Bootstrap, nil
	}
	r, intact := newest(read, c.Known), read != nil && !c.Known.IsAfter(read)
	switch {
	case r.Off:
		return "", ErrOff
	case intact && read.Closed.Node != 0:
		return WasClosed, nil
	case intact && read.Pair.Has(c.Alone):
		return LastOfTwo, nil
	case c.Unchanged >= r.Longest.Grace:
		return Abandoned, nil
	}
	return "", fmt.Errorf("the arbiter's record was last written from %.100q; unless a voter renews it, an instance takes over in %v",
		r.Writer, (r.Longest.Grace - c.Unchanged).Round(time.Second))
}

// Yields returns why an instance leaves the takeover to others, or nil. asked includes the instance
// itself. Only a bootstrap depends on this for safety: it has no record that keeps an older cluster from serving.
func Yields(self uint64, reason TakeoverReason, r *Record, asked []autopilot.Survivor) error {
	var own autopilot.Log
	var unanswered []autopilot.Answer
	for _, s := range asked {
		if s.Err == nil && s.Report.ID == self {
			own = s.Log
		}
	}
	for _, s := range asked {
		switch other := s.NamedCluster(); {
		case other != 0 && other != r.Cluster, reason == Bootstrap && s.Report.KnowsCluster:
			return fmt.Errorf("%s knows of a cluster that does not have the arbiter's record", s.Address)
		case s.Err != nil && !sockerr.Is(s.Err, syscall.ECONNREFUSED):
			unanswered = append(unanswered, s.Answer)
		case s.HasLeader:
			return fmt.Errorf("%s is connected to a leader", s.Report.Name)
		case s.Report.Arbiter == r.ID && !s.Report.ArbiterFails && s.Log.Compare(&own) > 0:
			return fmt.Errorf("%s has a better log, and is about to take over", s.Report.Name)
		}
	}
	if reason == Bootstrap {
		return autopilot.Unanswered(unanswered)
	}
	return nil
}

// bound is above all tokens and indexes of the record's generation. Those grow by less than one
// in a microsecond, and a leader records them within each grace period.
func (r *Record) bound() int64 { return r.Tokens + (2*r.Longest.Grace + time.Minute).Microseconds() }

// NextFloor is where the tokens and indexes of the next generation begin. now is the wall clock.
func (r *Record) NextFloor(now time.Time) int64 {
	floor := r.bound()
	if byClock := now.UnixMicro() + fsm.TokenLead; byClock < fsm.MaxTokenFloor {
		return max(floor, byClock) // as after init and recover, so that tokens also rise if the record is lost
	}
	return floor
}

// Claim is what an instance would begin a generation with.
type Claim struct {
	Takeover // without its pause
	// Index and Left are of its log, if it has one.
	Index  uint64
	Left   fsm.Survey
	Random uint64
}

// Successor is the first record of the next generation. fresh is used if there was no record.
func Successor(read, known *Record, fresh Record, c *Claim) Record {
	r, t, left := fresh, c.Takeover, &c.Left
	if read != nil || known != nil {
		r = newest(read, known)
	}
	r.Tokens = max(r.Tokens, int64(c.Index)) // a log from a backup begins at its own floor
	switch t.Reason {
	case LastOfTwo: // it knows all leases
	case WasClosed:
		t.Pause = read.Closed.Pause
	default:
		t.Pause = r.Longest.TTL
	}
	t.Pause = max(t.Pause, time.Duration(left.Pause))            // of an earlier takeover, or of an operator's restore
	r.Generation = r.NextFloor(t.At) + int64(c.Random%1_000_000) // two instances may come to the same floor
	r.Tokens, r.Began = r.Generation, t
	r.Longest = r.Longest.covering(r.Current).covering(Terms{TTL: max(t.Pause, time.Duration(left.Lease))})
	return r
}

// NewestWork is the newest of a record's copy and those of the survivors.
func NewestWork(w workcopy.Copy, asked []autopilot.Survivor) workcopy.Copy {
	for _, s := range asked {
		if s.Work != nil && s.Log.Compare(&autopilot.Log{Term: w.Term, Index: w.Index}) > 0 {
			w = *s.Work
		}
	}
	return w
}
