package schedule

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// Option configures [Run]. All instances of a job should use the same options.
type Option func(*options)

type options struct {
	location  *time.Location
	catchUp   CatchUp
	onError   func(due time.Time, err error)
	onWarning func(warning string)
	hold      []client.HoldOption

	hasLocation bool // WithLocation was given
	seconds     bool
	drain       time.Duration
	maxAttempts int
}

func optionsOf(opts []Option) options {
	o := options{location: time.UTC, drain: callctx.DefaultDrain}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// WithDrain sets how long a run may continue after a planned end. The default is 20 s. After the context of [Run]
// ends, no new run starts, but a run in progress keeps its context and lock for up to d, and its
// result is recorded. After d it is cancelled, and another instance repeats it. That uses up an attempt,
// but is no failure. Closing the member or a client from [client.Dial] also begins this time, and waits for the run.
//
// If the job runs inside other work, such as a leader or an item, that work's lock stays held meanwhile.
// The loss of the job's lock, or of any lock around it, cancels the run immediately.
func WithDrain(d time.Duration) Option { return func(o *options) { o.drain = d } }

// WithMaxAttempts limits each due time to n attempts, including interrupted ones. If none succeeds,
// [OnError] receives [ErrGivenUp], and later due times run as usual. The default is 0, which means
// no limit.
//
// With an arbiter, a run of such a job begins only when the arbiter has stored its start, so that it counts
// even if it ends its process. During an outage of the arbiter, the job waits.
func WithMaxAttempts(n int) Option { return func(o *options) { o.maxAttempts = n } }

// CatchUp selects which missed due times run after downtime or a long run.
type CatchUp int

const (
	// Newest runs only the most recent missed due time. It is the default.
	Newest CatchUp = iota
	// All runs every missed due time, oldest first. A failed run is not retried if the next one is
	// already due.
	All
	// None skips missed due times. A run can still start up to a minute late, if its instance was
	// up and the job was idle at the due time.
	None
)

// WithCatchUp sets which missed due times run. The default is [Newest].
func WithCatchUp(which CatchUp) Option { return func(o *options) { o.catchUp = which } }

// WithLocation sets the time zone of the expression, and of the due times. The default is UTC,
// or the zone that the expression names with CRON_TZ=. If you give both, they must be the same.
// Another zone is another schedule, which repeats no past run. time.Local is known by its offsets in January and July.
//
// If daylight saving time skips a due time, the job runs when the clocks jump. If it repeats a due
// time, the job runs only at the first occurrence. An expression that matches all 24 hours runs in
// every hour that actually passes.
func WithLocation(location *time.Location) Option {
	return func(o *options) { o.location, o.hasLocation = location, true }
}

// WithSeconds says that the expression has six fields, of which the first is the second, as with the option of
// that name in robfig/cron. Without it, six fields are refused, because the sixth may also be a year, or a slip.
// Words such as "@hourly" and "@every 20s" work either way.
func WithSeconds() Option { return func(o *options) { o.seconds = true } }

// OnError sets a function that [Run] calls whenever a run on this instance fails or loses its lock.
// A panic is reported as a [*PanicError]. Run waits for report to return.
//
// report is also called, with a zero due time, for [ErrClock], and if the job record cannot be read
// or written. Run then retries.
//
// By default, errors are logged as warnings. The jobs of one client log at most ten failed runs a minute, and
// three lines about an outage of the cluster. A panic, with its stack, and ErrGivenUp are always logged.
func OnError(report func(due time.Time, err error)) Option {
	return func(o *options) { o.onError = report }
}

// OnWarning sets a function that [Run] calls if the job has skipped due times, or if two jobs seem
// to share its name. Each instance reports each of these at most once an hour, and Run waits for
// report to return. By default, the warnings are logged, even with [OnError].
//
// An instance counts a skipped due time within about a minute, or when the downtime or pause ends.
// One count adds at most 100 000.
//
// Two jobs seem to share a name if one client runs it twice for 10 s, or if two expressions keep
// alternating for an hour. Idle instances rarely read the job record, so that hour may begin a day
// late. A shorter rollout or rollback causes no warning.
func OnWarning(report func(warning string)) Option {
	return func(o *options) { o.onWarning = report }
}

// WithLock sets the options of the lock that each run holds. They are those of client.Lead.
//
//	schedule.WithLock(client.WithTTL(10*time.Second), client.WithMaxHold(time.Hour))
//
// A run that exceeds [client.WithMaxHold] counts as failed. If it ignores its context, another
// instance retries it after the TTL. This instance does not run the job again until the function
// returns.
func WithLock(opts ...client.HoldOption) Option {
	opts = slices.Clone(opts)
	return func(o *options) { o.hold = append(o.hold, opts...) }
}
