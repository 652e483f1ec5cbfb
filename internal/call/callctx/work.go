package callctx

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

// All work under locks ends by one rule, which docs/guides/locks.md states. Nothing is inferred from the
// shape of a context: work is told to stop when its context ends, and hears from its lease if the lock is gone.

// Work is the context of a function under a lock. Package client implements it.
type Work interface {
	context.Context
	Worker
	// State is the same for its whole life.
	State() *WorkState
	// Outer returns the work from whose context this one derives, or nil. It may have been detached from that.
	Outer() Work
	// Releases is nil unless a client of this module has made the grant.
	Releases() *Releases
	// Lock returns a name for the log, and that log.
	Lock() (string, *slog.Logger)
}

// Worker has a grant for which a Close may wait.
type Worker interface {
	// Work returns the latest work under that grant, or nil.
	Work() Work
}

// WorkKey finds the nearest Work, also through contexts that were derived from it.
type WorkKey struct{}

// WorkOf returns nil unless ctx belongs to work under a lock.
func WorkOf(ctx context.Context) Work {
	w, _ := ctx.Value(WorkKey{}).(Work)
	return w
}

// The flags of a WorkState. None is ever cleared.
const (
	lasts    uint32 = 1 << iota // it runs until it is told to stop
	unlocked                    // its lock is lost or released
	returned                    // its function has, so only the release is left
	named                       // a warning has said that its time ran out
)

// WorkState is what the end of a Work needs to know. The zero value is ready.
type WorkState struct {
	flags atomic.Uint32
	nest  atomic.Pointer[nest] // nil until it is needed, so plain work costs nothing
}

// nest is the part of a WorkState for runs, and for work inside work.
type nest struct {
	inner    roster[Worker]            // at any depth, until its function has returned
	run      atomic.Pointer[Run]       // nil unless this work is one
	drain    atomic.Int64              // the longest time that a run inside it has got to finish, since it was told to stop
	ended    atomic.Pointer[time.Time] // when its context has
	unlocked context.Context           // ends with Unlock
	unlock   context.CancelFunc
}

func (s *WorkState) has(flags uint32) bool { return s.flags.Load()&flags != 0 }

func nestOf(w Work) *nest {
	s := w.State()
	if s.nest.Load() == nil {
		n := new(nest)
		n.unlocked, n.unlock = context.WithCancel(context.Background())
		if s.nest.CompareAndSwap(nil, n) {
			context.AfterFunc(w, n.noteEnd)
		}
	}
	return s.nest.Load()
}

func (n *nest) noteEnd() { n.ended.CompareAndSwap(nil, new(time.Now())) }

func (s *WorkState) run() *Run {
	if n := s.nest.Load(); n != nil {
		return n.run.Load()
	}
	return nil
}

// inner returns the work inside this one, or nil.
func (s *WorkState) inner() map[Worker]struct{} {
	if n := s.nest.Load(); n != nil {
		return n.inner.snapshot()
	}
	return nil
}

// HasInner reports whether other work is under way inside this one.
func (s *WorkState) HasInner() bool { return len(s.inner()) > 0 }

// Unlock says that the lock is lost or released, which ends the runs inside the work. Cancel its context first. That
// alone cannot tell of a loss, because it keeps the cause of a planned end. Unlock looks at no lease, and does nothing after a call has returned.
func (s *WorkState) Unlock(cause error) {
	s.flags.Or(unlocked)
	if n := s.nest.Load(); n != nil && n.unlocked.Err() == nil {
		s.cutRuns(cause)
		n.unlock()
	}
}

func (s *WorkState) cutRuns(cause error) {
	for r := range runsOf(s.inner()) {
		r.cut(cause)
	}
}

// timeToStop is how long the work has after a planned end. It shares that with the runs inside it.
func (s *WorkState) timeToStop() time.Duration {
	if n := s.nest.Load(); n != nil {
		return max(DefaultDrain, time.Duration(n.drain.Load()))
	}
	return DefaultDrain
}

func (n *nest) shareTime(d time.Duration) {
	for old := n.drain.Load(); old < int64(d) && !n.drain.CompareAndSwap(old, int64(d)); {
		old = n.drain.Load()
	}
}

// around yields the work around w, from the inside out.
func around(w Work) iter.Seq[Work] {
	return func(yield func(Work) bool) {
		for outer := w.Outer(); outer != nil && yield(outer); outer = outer.Outer() {
		}
	}
}

func runsOf(workers map[Worker]struct{}) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		for worker := range workers {
			if w := worker.Work(); w != nil && w.State().run() != nil && !yield(w.State().run()) {
				return
			}
		}
	}
}

// runAround returns the nearest run that w is a part of, or nil. That may be its own.
func runAround(w Work) *Run {
	for ; w != nil; w = w.Outer() {
		if r := w.State().run(); r != nil && !w.State().has(returned) {
			return r
		}
	}
	return nil
}

// Enter lists work in all work around it. Call it before the function, and Exit after that.
func Enter(w Work) {
	for outer := range around(w) {
		nestOf(outer).inner.add(w)
	}
}

// Exit says that the function has returned. After a planned end, it first waits for the work that the function
// has started in other goroutines, so that the lock stays held around it.
func Exit(w Work) {
	if isPlanned := w.State().HasInner() && w.State().run() == nil && w.Err() == context.Canceled; isPlanned {
		awaitInner(w)
	}
	w.State().flags.Or(returned)
	for outer := range around(w) {
		nestOf(outer).inner.remove(w)
	}
}

func awaitInner(w Work) {
	n := nestOf(w)
	n.noteEnd()
	AwaitRuns(w)
	if w.State().has(unlocked) {
		return
	}
	told := toldInside(w)
	n.inner.await(told, n.unlocked.Done(), newPatience(*n.ended.Load(), told).limit)
	if !w.State().has(unlocked) {
		warnOfLate(told, "work under a lock has not stopped in time, so the lock around it is released")
	}
}

// AwaitRuns is for work whose context has ended. It returns when the runs inside it have finished, or have no time left.
func AwaitRuns(w Work) {
	for r := range runsOf(toldInside(w)) {
		<-r.Done()
	}
}

// toldInside returns the inner work that has been told to stop. Detached work has not.
func toldInside(w Work) map[Worker]struct{} {
	if errors.Is(context.Cause(w), ErrKilled) { // Cause also waits until the children are cancelled
		return nil
	}
	inner := w.State().inner()
	maps.DeleteFunc(inner, func(worker Worker, _ struct{}) bool { return !isTold(worker.Work()) })
	return inner
}

func isTold(w Work) bool {
	if r := w.State().run(); r != nil {
		return chans.IsClosed(r.told.Done())
	}
	return w.Err() != nil
}
