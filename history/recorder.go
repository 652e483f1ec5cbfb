package history

import (
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
)

// A Recorder records the operations of clients. It keeps all of them in memory, at about 300 bytes
// each plus the results of listings. It is safe for concurrent use.
type Recorder struct {
	start time.Time

	mu struct {
		sync.Mutex
		ops  []Op          // in the order in which they began
		last time.Duration // the instant that was given out last

		unsettled map[int]bool // the releases in ops that have returned early; see endEarly
	}
}

// New returns an empty Recorder that measures times from now.
func New() *Recorder { return &Recorder{start: time.Now()} }

// Client returns a wrapper of c that records its calls. name identifies the client in reports.
// Results, errors and contexts pass through unchanged, and leases use the clock of c. Calls made
// directly on c are not recorded, and a missing release makes a correct history fail the check.
func (r *Recorder) Client(c client.Client, name string) client.Client {
	return &recorded{Client: c, recorder: r, name: strings.Clone(name), clock: clientenv.Clock(c)}
}

// Write calls do, and records it as a write with the given token to the resource that the lock
// protects. do must return nil if the resource accepted the write. Otherwise Write records the
// write as Refused, and returns the error.
func (r *Recorder) Write(lockID string, token int64, do func() error) error {
	return r.WriteShared(lockID, token, token, do)
}

// WriteShared is like Write, for the holder of a share, which sends its floor along with its token.
func (r *Recorder) WriteShared(lockID string, token, floor int64, do func() error) error {
	op := Op{Call: Write, Lock: lockID, Token: token}
	op.setFloor(floor)
	i := r.begin(op)
	err := do()
	r.end(i, func(op *Op) {
		op.Outcome = OK
		if err != nil {
			op.Outcome = Failed
		}
	})
	return err
}

// begin records that an operation is called, and returns its number. The instant
// is taken under the lock, so that the order of the list is that of time.
func (r *Recorder) begin(op Op) int {
	op.Outcome = Open
	owned.Strings(&op.Lock, &op.ClientID, &op.RequestID)
	op.TTL, op.Timeout = bounded(op.TTL), bounded(op.Timeout) // callers may ask for anything
	r.mu.Lock()
	defer r.mu.Unlock()
	op.From = r.now()
	r.mu.ops = append(r.mu.ops, op)
	return len(r.mu.ops) - 1
}

// end records how it was answered.
func (r *Recorder) end(i int, fill func(op *Op)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	op := &r.mu.ops[i]
	op.To = r.now()
	fill(op)
}

// endEarly records a release that has returned before its commit. If a fault delays it after all, it counts
// as lasting until it is settled.
func (r *Recorder) endEarly(i int) earlyrelease.Settled {
	r.end(i, func(op *Op) {
		if r.mu.unsettled == nil {
			r.mu.unsettled = map[int]bool{}
		}
		r.mu.unsettled[i], op.Outcome = true, OK
	})
	return func(delayed bool, err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.mu.unsettled, i)
		if delayed {
			r.mu.ops[i].To = r.now()
		}
		if err != nil {
			r.mu.ops[i].Outcome = Unknown
		}
	}
}

// settleLimit is how long History waits for the commit of releases that have returned early.
const settleLimit = 100 * time.Millisecond

// awaitSettled waits for the early releases so far, but not for later ones.
func (r *Recorder) awaitSettled() {
	r.mu.Lock()
	known := slices.Collect(maps.Keys(r.mu.unsettled))
	r.mu.Unlock()
	anyIsLeft := func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.ContainsFunc(known, func(i int) bool { return r.mu.unsettled[i] })
	}
	for limit := time.Now().Add(settleLimit); anyIsLeft() && time.Now().Before(limit); {
		time.Sleep(time.Millisecond)
	}
}

// now is an instant of its own, under the lock: where many things happen at one, as
// in virtual time, the rules would not know what came first.
func (r *Recorder) now() time.Duration {
	r.mu.last = max(time.Since(r.start), r.mu.last+1)
	return r.mu.last
}

func bounded(d time.Duration) time.Duration { return min(max(d, -longest), longest) }

// History returns the operations recorded so far. Those still in progress have the outcome [Open].
//
// client.Do can return before its release is committed. History waits up to 100 ms for such commits. If a
// fault delays one, that release is recorded as lasting until its commit, or until now.
func (r *Recorder) History() *History {
	r.awaitSettled()
	r.mu.Lock()
	defer r.mu.Unlock()
	ops := slices.Clone(r.mu.ops)
	for i := range r.mu.unsettled {
		ops[i].To = r.now()
	}
	for i := range ops {
		seen := slices.Clone(ops[i].Seen)
		for j, sight := range seen {
			seen[j].Queue, seen[j].Holders = slices.Clone(sight.Queue), slices.Clone(sight.Holders)
		}
		ops[i].Seen = seen
	}
	return &History{Ops: ops}
}

// WriteTo writes the operations recorded so far, like [History.WriteTo].
func (r *Recorder) WriteTo(w io.Writer) (int64, error) { return r.History().WriteTo(w) }
