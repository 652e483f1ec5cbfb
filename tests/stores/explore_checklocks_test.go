package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// wantFailure runs the test again in a child process, which calls explore and must fail with told.
func wantFailure(t *testing.T, server, told string, explore func(*testing.T)) {
	if *childSeed != 0 {
		explore(t)
		return
	}
	out := fmt.Sprint(failInChild(t, "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$", server, 1))
	if !regexp.MustCompile(told).MatchString(out) {
		t.Errorf("the output lacks %q: %s", told, out)
	}
}

// checking makes one short run with CheckLocks. The processes take turns, so their work never overlaps without a fault.
func checking(server string, work func(*depositor, context.Context) error, opts ...testcluster.ExploreOption) func(*testing.T) {
	m := mistake{serve: func(d *depositor, ctx context.Context) error {
		_ = client.Do(ctx, d.Client(), "start", func(context.Context, int64) error { return nil }) // Run demands a lock
		time.Sleep(time.Duration(d.Index()) * 3 * time.Second)
		return every(ctx, 9*time.Second, func() error { return work(d, ctx) })
	}}
	opts = append([]testcluster.ExploreOption{testcluster.CheckLocks(), testcluster.WithSeeds(1, 1), testcluster.WithDuration(20 * time.Second)}, opts...)
	return func(t *testing.T) { testcluster.Explore(t, m.scenario(server, false), opts...) }
}

func (d *depositor) under(ctx context.Context, lock string, work func(*sql.Tx) error) error {
	return client.Do(ctx, d.Client(), lock, func(ctx context.Context, token int64) error { return d.fenced.Tx(ctx, lock, token, work) })
}

func (d *depositor) inTx(ctx context.Context, level sql.IsolationLevel, work func(*sql.Tx) error) error {
	tx, err := d.db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func adding(ctx context.Context) func(*sql.Tx) error {
	return func(tx *sql.Tx) error { return addOne(ctx, tx) }
}

func (d *depositor) misspeltLock(ctx context.Context) error {
	return errors.Join(d.under(ctx, "account", adding(ctx)), d.under(ctx, "accounts", adding(ctx)))
}

var wrongLocks = map[string]struct {
	work func(*depositor, context.Context) error
	told string
}{
	"misspelt": {(*depositor).misspeltLock, `balance of account is read and then overwritten.*\n` +
		`\s*p1 reads at explore_guide_test.go:\d+ .* and writes at explore_guide_test.go:\d+ .*, under "account" \(taken at explore_checklocks_test.go:\d+\)\n.*under "accounts"`},
	"forgotten": {func(d *depositor, ctx context.Context) error {
		return errors.Join(d.under(ctx, "account", adding(ctx)), d.inTx(ctx, sql.LevelDefault, adding(ctx)))
	}, `under "account".*\n.*without a lock`},
	"read_lock": {func(d *depositor, ctx context.Context) error {
		return d.locked(ctx, func(ctx context.Context, _ int64) error { return addOne(ctx, d.db) }, client.Shared())
	}, `under "account" \(shared`},
	"late_commit": {func(d *depositor, ctx context.Context) error {
		return d.inTx(ctx, sql.LevelDefault, func(tx *sql.Tx) error {
			return d.locked(ctx, func(ctx context.Context, _ int64) error { return addOne(ctx, tx) })
		})
	}, "which is released before the commit"},
	"after_WITH": {func(d *depositor, ctx context.Context) error {
		balance, _ := readBalance(ctx, d.db)
		_, err := d.db.ExecContext(ctx, "WITH unused AS (SELECT 1) UPDATE account SET balance = $1, deposits = deposits + 1", balance+1)
		return err
	}, "without a lock"},
	"early_read": {func(d *depositor, ctx context.Context) error {
		d.bug = true
		return d.checkThenLock(ctx)
	}, "which is taken after the read"},
}

var rightLocks = map[string]func(*depositor, context.Context) error{
	"one_lock": func(d *depositor, ctx context.Context) error { return d.under(ctx, "account", adding(ctx)) },
	"increment": func(d *depositor, ctx context.Context) error {
		_, _ = readBalance(ctx, d.db)
		_, err := d.db.ExecContext(ctx, "UPDATE account SET balance = balance + 1, deposits = deposits + 1")
		return err
	},
	"version": func(d *depositor, ctx context.Context) error {
		var balance, version int
		if err := d.db.QueryRowContext(ctx, "SELECT balance, deposits FROM account").Scan(&balance, &version); err != nil {
			return err
		}
		_, err := d.db.ExecContext(ctx, "UPDATE account SET balance = $1, deposits = deposits + 1 WHERE deposits = $2", balance+1, version)
		return err
	},
	"row_lock": func(d *depositor, ctx context.Context) error {
		return d.inTx(ctx, sql.LevelDefault, func(tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, "UPDATE account SET token = token"); err != nil {
				return err
			}
			return addOne(ctx, tx)
		})
	},
	"serializable": func(d *depositor, ctx context.Context) error { return d.inTx(ctx, sql.LevelSerializable, adding(ctx)) },
}

func checkCheckLocks(t *testing.T, server string) {
	for name, wrong := range wrongLocks {
		t.Run(name, func(t *testing.T) {
			wantFailure(t, server, "(?s:CheckLocks: .*)"+wrong.told+"(?s:.*needs no fault)", checking(server, wrong.work, testcluster.WithFaults(testcluster.FaultLeaderCrash)))
		})
	}
	for name, work := range rightLocks {
		t.Run(name, checking(server, work, testcluster.WithSeeds(1, *exploreSeeds), testcluster.WithDuration(time.Minute)))
	}
}

func TestCheckLocksOnSQLite(t *testing.T) {
	checkCheckLocks(t, "")
	t.Run("exempt", checking("", (*depositor).misspeltLock, testcluster.WithExemptTables("account")))
	t.Run("exempt_column", checking("", (*depositor).misspeltLock, testcluster.WithExemptColumns("account", "balance")))
}

// The guide's report must occur in a real one, except for its files and lines.
func TestCheckLocksReportsAsInTheGuide(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/explore.md")
	must(t, err)
	shown := regexp.MustCompile("(?s)## CheckLocks.*?```text\n(.*?)\n```").FindSubmatch(page)[1]
	told := regexp.MustCompile(`bank\\.go:\d+`).ReplaceAllString(regexp.QuoteMeta(string(shown)), `\w+\.go:\d+`)
	wantFailure(t, "", strings.ReplaceAll(told, "\t", `\s*`), checking("", (*depositor).misspeltLock, testcluster.WithFaults(testcluster.FaultLeaderCrash)))
}

func TestCheckLocksListsWhatItCannotJudge(t *testing.T) {
	explore := checking("", func(d *depositor, ctx context.Context) error {
		_, err := d.db.ExecContext(ctx, "DELETE FROM account WHERE balance < 0")
		return errors.Join(err, d.under(ctx, "account", adding(ctx)))
	}, testcluster.WithFaults(testcluster.FaultLeaderCrash))
	const list = `could not judge these writes.*\n\s*explore_checklocks_test.go:\d+.*: DELETE, in the table "account"\n(?s:.*)the end`
	wantFailure(t, "", list, func(t *testing.T) {
		explore(t)
		t.Error("the end") // only a failed test prints its log
	})
}

func TestCheckLocksOnPostgreSQL(t *testing.T) { checkCheckLocks(t, serverOfParent(t, startPostgreSQL)) }

// One goroutine serves all requests of a connection, but a write does not depend on an earlier request's read.
func TestCheckLocksTellsRequestsApart(t *testing.T) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		source := createDatabase(t)
		s.Go(func(ctx context.Context) {
			_ = every(ctx, 10*time.Second, func() error {
				for _, p := range s.Processes() {
					for _, path := range []string{"/get", "/set"} {
						if response, err := s.HTTPClient().Get("http://" + p.Addr() + path); err == nil {
							_, _ = io.Copy(io.Discard, response.Body)
							response.Body.Close()
						}
					}
				}
				return nil
			})
		})
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB("sqlite", source)
			if err != nil {
				return err
			}
			mux := http.NewServeMux()
			mux.HandleFunc("/get", func(_ http.ResponseWriter, r *http.Request) { _, _ = readBalance(r.Context(), db) })
			mux.HandleFunc("/set", func(_ http.ResponseWriter, r *http.Request) {
				_ = client.Do(r.Context(), p.Client(), "account", func(ctx context.Context, _ int64) error { return writeBalance(ctx, db, 0) })
			})
			server := &http.Server{Handler: mux}
			defer context.AfterFunc(ctx, func() { _ = server.Close() })()
			return server.Serve(p.Listener())
		})
	}, testcluster.CheckLocks(), testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Second), testcluster.WithFaults(testcluster.FaultLeaderCrash))
}
