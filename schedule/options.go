package schedule

import (
	"time"

	"github.com/raftlock/raftlock/client"
)

// Option adjusts Run. Give all instances of a job the same options.
type Option func(*options)

type options struct {
	location *time.Location
	catchUp  CatchUp
	onError  func(due time.Time, err error)
	hold     []client.HoldOption

	hasLocation bool // WithLocation was given
	drain       time.Duration
	maxAttempts int
}

func optionsOf(opts []Option) options {
	o := options{location: time.UTC}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// WithDrain lets a run finish when its instance stops. The end of Run's context then starts
// nothing new. A running job keeps its context and its lock for up to d, and its result counts.
// A lost lock still ends its context at once. The default is 0: another instance repeats the run.
//
// Close the client or member only after Run has returned.
func WithDrain(d time.Duration) Option { return func(o *options) { o.drain = d } }

// WithMaxAttempts gives a due time up after n attempts without a success. An interrupted run
// counts as an attempt. OnError then gets ErrGivenUp, and later due times run as usual.
// The default is 0, which is no limit.
func WithMaxAttempts(n int) Option { return func(o *options) { o.maxAttempts = n } }

// CatchUp says which missed times run after downtime or a long run.
type CatchUp int

const (
	// Newest runs the newest missed time. It is the default.
	Newest CatchUp = iota
	// All runs every missed time, the oldest first. A failed one is not retried if the next is due.
	All
	// None waits for the next due time. A run can still start up to a minute late, if its
	// instance was up and the job was idle at the due time.
	None
)

// WithCatchUp chooses which missed times run.
func WithCatchUp(which CatchUp) Option { return func(o *options) { o.catchUp = which } }

// WithLocation sets the time zone of the expression, and of the due times. The default is UTC,
// or the zone that the expression names with CRON_TZ=. If you give both, they must be the same.
//
// A time that summer time skips is due when the clocks jump. A time that comes twice is due
// the first time. An expression for all 24 hours runs in every real hour.
func WithLocation(location *time.Location) Option {
	return func(o *options) { o.location, o.hasLocation = location, true }
}

// OnError has Run call report for each run that fails on this instance, or loses its lock.
// If the job's record cannot be read or written, due is zero, and Run tries again. It is zero for ErrClock, too.
// Run waits for report. The default logs a warning, if the client has a logger.
// A panic is a *PanicError, and that warning has its stack.
func OnError(report func(due time.Time, err error)) Option {
	return func(o *options) { o.onError = report }
}

// WithLock sets the options of the lock that each run holds. They are those of client.Lead.
//
//	schedule.WithLock(client.WithTTL(10*time.Second), client.WithMaxHold(time.Hour))
//
// A run that exceeds client.WithMaxHold has failed. If it ignores its context, another instance
// retries it after the TTL. This instance starts no other run of the job until it has returned.
func WithLock(opts ...client.HoldOption) Option {
	return func(o *options) { o.hold = append(o.hold, opts...) }
}
