package testcluster

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// Explore looks for locking bugs in a service. It calls test once for each seed, in a subtest
// with virtual time and a new cluster:
//
//	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
//		source := createDatabase(t) // a SQLite file in t.TempDir()
//		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
//			db, err := p.OpenDB("sqlite", source)
//			if err != nil {
//				return err
//			}
//			return serve(ctx, p.Client(), db)
//		})
//		// check the data here
//	})
//
// At the first seed that fails, Explore calls test again with fewer faults, so test must create
// its data anew in each call. Explore then prints the timeline of the smallest failing run and the
// command that repeats the seed, and ends the test.
//
// Call it outside of a synctest bubble: it makes its own.
//
// # Coverage
//
// A test that never came near a bug proves nothing, so Explore also fails in these cases:
//
//   - No process executed a [Step].
//   - The service called [Step] with a context that belongs to no process.
//   - A job of package schedule was never due, even with its own start time.
//   - No pause outlasted the TTL of a lock, unless [WithFaults] has left out pauses.
//   - A write under a lock comes every minute in a run without faults, but no pause has delayed it
//     past the end of its lock, with the same exception.
//   - Work that continues in a run without faults has stopped after them, or goes on without its lock.
//
// To detect stopped work, Explore calls test once more before the first seed. In that baseline
// run, [Scenario.Run] injects no fault, and ends the function as t.SkipNow does.
// A lock holder's step that comes every minute there must come again within 15 minutes after the
// faults. A lock must not stay unused for that time if its own process has asked for it again. Both
// times grow with [WithDuration].
//
// Half of the faults aim at the writes and commits under a lock. A [Step] counts as a write unless
// the name of its method begins with a word such as Get, Read or List. Explore adds up to 60 seeds
// until these have happened:
//
//   - Each such write was delayed past the end of its lock. For one that repeats, Explore adds up to
//     300 seeds. If the write comes only after the time of the faults, these seeds last longer.
//   - Each that repeats outside a fenced transaction has had a pause for every 3 seeds of [WithSeeds].
//   - Each such commit that repeats has lost an answer for every 15 seeds.
//   - A pause has delayed each other step, except the SQL queries under a lock.
//
// Explore gives up on a step after three attempts, or, if the step comes without faults, after three
// more seeds have waited for it. A warning names those left over, such as the steps of a shutdown.
//
// If a job of package schedule is not due during the faults, some of the seeds begin 30 seconds
// before it is, after a baseline run of their own.
//
// # The report
//
// The first rerun has no faults. If it fails too, the report says that the bug needs no fault, and
// shows that run. Explore makes up to 24 reruns, and stops after 20 s if it has made three.
//
// The timeline has about 50 lines, and ends where the test first fails. A line begins with "..." if
// events before it are omitted. With the flag -artifacts, go test saves the whole timeline as
// timeline.txt, up to its last 200 000 events.
//
//   - A step is STALE if its lock has been granted again, or if its process was frozen until another
//     had taken one of its locks.
//   - A step is "under" the locks of its context, even if they are EXPIRED or RELEASED.
//   - The path of a source file starts at the directory of the file that calls Explore.
//   - The steps that fence.DB makes itself show no SQL.
//   - A crash of the raft leader is listed under the process whose step triggered it. That process
//     keeps running.
//
// The report also lists the calls that Explore has refused, such as a request to an unknown host or
// a connection that requires TLS. If the test passes, that list is a warning.
//
// The command repeats the earlier seeds first, because they decide where faults aim. Go's scheduler
// is not deterministic, so the command tries up to ten times.
//
// # Hangs
//
// Virtual time passes only while all goroutines wait for a channel, a timer, a sync.WaitGroup or a
// sync.Cond. If one waits for a mutex, Explore panics with its stack after about 6 s of real time.
// Any other hang, such as a real listener or a loop that never sleeps, ends with its cause and the
// stacks after 30 s. Before and after [Scenario.Run], the limit is 3 minutes.
func Explore(t *testing.T, test func(t *testing.T, s *Scenario), opts ...ExploreOption) {
	t.Helper()
	cfg := exploreConfig{firstSeed: 1, seeds: 30, duration: 3 * time.Minute, faults: allFaults(), stallCheck: stallCheck, reruns: maxReruns}
	cfg.maxExtra = maxSeedsForWrites
	for _, opt := range opts {
		if opt == nil {
			t.Fatal("testcluster: an option of Explore is nil")
		}
		opt(&cfg)
	}
	switch err := cfg.validate(); {
	case err != nil:
		t.Fatalf("testcluster: %v", err)
	case test == nil:
		t.Fatal("testcluster: the function passed to Explore is nil")
	case inBubble():
		t.Fatal("testcluster: call Explore outside of synctest.Test: it makes a bubble for each seed")
	}
	prepareResolver(t.Context())
	e := &exploration{cfg: cfg, test: test, real: sqldriver.StartRealTime(), total: newCoverage(), turns: newTurns()}
	_, file, _, _ := runtime.Caller(1)
	e.callers.home = path.Dir(file)
	e.baselines = []*baseline{{start: cfg.start}}
	defer e.real.Stop()
	for i := 0; e.wantsSeed(i); i++ {
		if !t.Run(fmt.Sprint("seed=", cfg.firstSeed+uint64(i)), func(t *testing.T) { e.exploreUpTo(t, i) }) {
			t.FailNow()
		}
		if e.total.stray != (site{}) {
			break // no further seed can close that gap
		}
	}
	e.reportGaps(t)
}

// An ExploreOption configures [Explore].
type ExploreOption func(*exploreConfig)

// WithSeeds runs count consecutive seeds, starting at first. The default is seeds 1 to 30.
// Explore may add some. A seed aims at the steps that the earlier ones have struck least, so a
// subtest that is selected with -run repeats those first. -run selects only among these seeds.
func WithSeeds(first uint64, count int) ExploreOption {
	return func(c *exploreConfig) { c.firstSeed, c.seeds = first, count }
}

// WithDuration sets how long Explore keeps injecting faults, in virtual time. The default is 3
// minutes. Choose at least three periods of the service's rarest job, or use [WithStartTime].
func WithDuration(d time.Duration) ExploreOption {
	return func(c *exploreConfig) { c.duration = d }
}

// WithFaults injects only these kinds of faults. The default is all of them. Without [FaultPause],
// a missing token passes, so leave that out only in a further test, for example of a rollout.
func WithFaults(kinds ...Fault) ExploreOption {
	return func(c *exploreConfig) { c.faults = slices.Clone(kinds) }
}

// WithStartTime sets the virtual time at which each run begins, in the years 2000 to 2199. The default
// is midnight UTC on 1 January 2000. To test a nightly job, begin 30 seconds before it is due.
// Explore does that by itself for the jobs of package schedule.
func WithStartTime(start time.Time) ExploreOption {
	return func(c *exploreConfig) { c.start = start }
}

// WithRestarts restarts a process a second after it has returned an error, as a supervisor would.
// An error before the first fault, or after the recovery from the last, still fails the test. So does a panic.
func WithRestarts() ExploreOption {
	return func(c *exploreConfig) { c.restarts = true }
}

const lastYear = 2199

type exploreConfig struct {
	firstSeed  uint64
	seeds      int
	duration   time.Duration
	faults     []Fault
	start      time.Time
	restarts   bool
	checkLocks bool
	exempt     []lockcheck.Exemption
	stallCheck time.Duration
	reruns     int
	maxExtra   int // seeds
}

func (c exploreConfig) validate() error {
	var errs []error
	if c.seeds < 1 {
		errs = append(errs, fmt.Errorf("WithSeeds: the count is %d, must be at least 1", c.seeds))
	}
	if c.duration < time.Second {
		errs = append(errs, fmt.Errorf("WithDuration: the duration is %v, must be at least 1s", c.duration))
	}
	if year := c.start.UTC().Year(); !c.start.IsZero() && (year < 2000 || year > lastYear) {
		errs = append(errs, fmt.Errorf("WithStartTime: the year is %d, must be 2000 to 2199", year))
	}
	if len(c.faults) == 0 {
		errs = append(errs, errors.New("WithFaults: name at least one kind of fault"))
	}
	for _, kind := range c.faults {
		if !slices.Contains(allFaults(), kind) {
			errs = append(errs, fmt.Errorf("WithFaults: %q is not one of %q", kind, allFaults()))
		}
	}
	if len(c.exempt) > 0 && !c.checkLocks {
		errs = append(errs, errors.New("WithExemptTables or WithExemptColumns: it has no effect without CheckLocks"))
	}
	if slices.ContainsFunc(c.exempt, func(e lockcheck.Exemption) bool { return e.Table == "" || slices.Contains(e.Columns, "") }) {
		errs = append(errs, errors.New("WithExemptTables or WithExemptColumns: a name is empty"))
	}
	return errors.Join(errs...)
}
