package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

// onSQLite runs two processes. prepare gets the test's own pool.
func onSQLite(serve func(*depositor, context.Context) error, prepare func(*testcluster.Scenario, *sql.DB)) scenarioFunc {
	return func(t *testing.T, s *testcluster.Scenario) {
		source := createDatabase(t)
		prepare(s, connect(t, "sqlite", source))
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB("sqlite", source)
			if err != nil {
				return err
			}
			return serve(&depositor{Process: p, db: db, fenced: fence.NewDB(db, fence.SQLite)}, ctx)
		})
	}
}

// The service exits at an unknown outcome, and the test has no WithRestarts.
func TestExploreLosesCommits(t *testing.T) {
	outcomes := func(t *testing.T, opts ...testcluster.ExploreOption) (stored, dropped int32) {
		var own *sql.DB
		var counts [2]atomic.Int32
		serve := func(d *depositor, ctx context.Context) error {
			for ; ctx.Err() == nil; time.Sleep(5 * time.Second) {
				order := d.newOrder()
				err := d.locked(ctx, func(ctx context.Context, token int64) error {
					return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return book(ctx, tx, order, true) })
				}, client.WithTTL(2*time.Second))
				if errors.Is(err, fence.ErrOutcomeUnknown) && d.Running() {
					var rows int
					if err := own.QueryRow("SELECT count(*) FROM booked WHERE id = $1", order).Scan(&rows); err != nil {
						t.Error(err)
					}
					counts[rows].Add(1)
					return err
				}
			}
			return nil
		}
		testcluster.Explore(t, onSQLite(serve, func(_ *testcluster.Scenario, db *sql.DB) { own = db }), append(opts, testcluster.WithSeeds(1, 1))...)
		return counts[1].Load(), counts[0].Load()
	}
	if stored, dropped := outcomes(t); stored+dropped == 0 {
		t.Error("with the default faults, no commit has an unknown outcome")
	}
	if stored, dropped := outcomes(t, testcluster.WithFaults(testcluster.FaultLostCommit), testcluster.WithDuration(time.Minute)); stored == 0 || dropped == 0 {
		t.Errorf("of the commits with an unknown outcome, %d are stored and %d are not", stored, dropped)
	}
}

// A statement that was itself delayed does not count: its row is missing early in the pause.
func TestExplorePausesTheAnswerToACommit(t *testing.T) {
	var own *sql.DB
	var storedButLost atomic.Bool
	serve := func(d *depositor, ctx context.Context) error {
		return every(ctx, 5*time.Second, func() error {
			var stored atomic.Bool
			order := d.newOrder()
			err := d.locked(ctx, func(ctx context.Context, _ int64) error {
				defer time.AfterFunc(time.Second, func() {
					stored.Store(own.QueryRow("SELECT id FROM booked WHERE id = $1", order).Scan(new(string)) == nil)
				}).Stop()
				return book(ctx, d.db, order, true)
			}, client.WithTTL(2*time.Second))
			if stored.Load() && errors.Is(err, client.ErrLockLost) {
				storedButLost.Store(true)
			}
			return err
		})
	}
	testcluster.Explore(t, onSQLite(serve, func(_ *testcluster.Scenario, db *sql.DB) { own = db }),
		testcluster.WithFaults(testcluster.FaultPause), testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Minute))
	if !storedButLost.Load() {
		t.Error("Do has never returned ErrLockLost for stored work")
	}
}

func withInvariant(s *testcluster.Scenario, db *sql.DB) {
	s.Invariant(func() error { return damageIn(db) })
}

// outputOf runs an exploration that fails in a child process.
func outputOf(t *testing.T, test scenarioFunc) string {
	if *childSeed != 0 {
		testcluster.Explore(t, test, testcluster.WithDuration(time.Minute))
		t.SkipNow()
	}
	return fmt.Sprint(failInChild(t, "^"+t.Name()+"$", "", 1))
}

// The damage is there only between two commits, and not inside the transaction before them.
func TestExploreEndsAtTheFirstViolation(t *testing.T) {
	out := outputOf(t, onSQLite(everyTurn(func(d *depositor, ctx context.Context) error {
		return d.locked(ctx, func(ctx context.Context, token int64) error {
			if d.turns++; d.turns < 10 {
				return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return addOne(ctx, tx) })
			}
			_, first := d.db.ExecContext(ctx, "UPDATE account\n\tSET deposits = deposits + 1")
			_, second := d.db.ExecContext(ctx, "UPDATE account SET balance = balance + 1")
			return errors.Join(first, second)
		})
	}), withInvariant))
	_, timeline, _ := strings.Cut(out, "Its timeline:")
	for _, want := range []string{
		`p1  step Commit \(explore_commit_test.go:\d+, .* under "account" with token \d+\n`,
		`p2  step Commit \(explore_commit_test.go:\d+, .* under "account" with token \d+\n`,
		`step Exec \(explore_commit_test.go:\d+, .* token \d+: "UPDATE account SET deposits = deposits \+ 1"\n.*VIOLATES an invariant: "the balance is .*\n\s*\n\s*Repeat it`,
	} {
		if !regexp.MustCompile(want).MatchString(timeline) || strings.Count(timeline, "\n") > 25 {
			t.Errorf("want a short timeline with %q:\n%s", want, out)
		}
	}
}

func TestExploreLetsAServiceCloseAStatementThatIsInUse(t *testing.T) {
	var waited atomic.Bool
	serve := func(d *depositor, ctx context.Context) error {
		return d.locked(ctx, func(context.Context, int64) error {
			stmt, err := d.db.Prepare("UPDATE account SET token = token")
			if err != nil {
				return err
			}
			go stmt.Exec()
			time.Sleep(time.Microsecond)
			begun := time.Now()
			err = stmt.Close()
			waited.CompareAndSwap(false, time.Since(begun) > 0)
			return err
		})
	}
	testcluster.Explore(t, onSQLite(serve, func(*testcluster.Scenario, *sql.DB) {}), testcluster.WithSeeds(1, 1))
	if !waited.Load() {
		t.Error("Close has never waited for the statement")
	}
}
