package stores_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/examples/recipes"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func runDigests(ctx context.Context, locks client.RaftLockClient, db *sql.DB, fenced *fence.DB) error {
	digests := recipes.Rows{Name: "shop/digests", DB: db, Fenced: fenced, Spread: 10 * time.Minute, Work: storeDigest}
	if err := digests.Set(ctx, "tenant-7", "CRON_TZ=Europe/Berlin 0 8 * * *"); err != nil {
		return err
	}
	jobs, ctx := errgroup.WithContext(ctx)
	jobs.Go(func() error { return schedule.Run(ctx, locks, digests.Name, "* * * * *", digests.Sweep) })
	jobs.Go(func() error { return schedule.Run(ctx, locks, "shop/prune-digests", "@daily", digests.Prune) })
	return jobs.Wait()
}

func storeDigest(ctx context.Context, tx *sql.Tx, id string, due time.Time) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO digests VALUES ($1, $2, $3)", id, due.Unix(), time.Now().Unix())
	return err
}

// digests is the recipe on an empty database, in virtual time. That begins on 1 January 2000, at 00:00 UTC.
type digests struct {
	recipes.Rows
	*shop
	token int64
}

func (d database) withDigests(t *testing.T, name string, test func(*testing.T, *digests)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := d.open(t)
			s.ctx = ofService{t.Context(), "shop"}
			s.pool.SetMaxOpenConns(1) // a wait inside the database would stop the clock
			s.exec("DROP TABLE IF EXISTS row_jobs", "DROP TABLE IF EXISTS digests", recipes.RowsSchema, "CREATE TABLE digests (id TEXT, due BIGINT, at BIGINT)")
			test(t, &digests{Rows: recipes.Rows{Name: "shop_digests", DB: s.pool, Fenced: s.DB, Work: storeDigest}, shop: s, token: realToken})
		})
	})
}

// sweep lets time pass n times, and sweeps after each with a new token, as the job does.
func (d *digests) sweep(n int, each time.Duration) {
	d.t.Helper()
	for range n {
		time.Sleep(each)
		d.token++
		must(d.t, d.Sweep(d.ctx, time.Now(), d.token))
	}
}

// want compares the due times that a row has committed.
func (d *digests) want(id, want string) {
	d.t.Helper()
	rows, err := d.pool.Query("SELECT due FROM digests WHERE id = $1 ORDER BY due", id)
	must(d.t, err)
	var got []string
	for rows.Next() {
		var due int64
		must(d.t, rows.Scan(&due))
		got = append(got, time.Unix(due, 0).UTC().Format("15:04"))
	}
	must(d.t, rows.Err())
	if got := strings.Join(got, " "); got != want {
		d.t.Errorf("%s has committed %q, want %q", id, got, want)
	}
}

func TestRows(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.DiscardHandler))
	checkRows(t, database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)})
}

func checkRows(t *testing.T, d database) {
	d.withDigests(t, "Guide", checkRowsOfTheGuide)
	d.withDigests(t, "ComeAndGo", checkRowsComeAndGo)
	d.withDigests(t, "ChangeDuringASweep", checkRowsChangeDuringASweep)
	d.withDigests(t, "Spread", checkRowsSpread)
	d.withDigests(t, "Failures", checkRowsThatFail)
	d.withDigests(t, "Prune", checkRowsPrune)
	d.withDigests(t, "OwnTable", func(t *testing.T, rows *digests) { checkRowsWithAnotherTable(t, rows, d.dialect) })
	d.withDigests(t, "TwoJobs", checkRowsOfTwoJobs)
}

func checkRowsOfTheGuide(t *testing.T, d *digests) {
	time.Sleep(6*time.Hour + 58*time.Minute)
	cluster := testcluster.New(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 14*time.Minute)
	defer cancel()
	var replicas errgroup.Group
	for range 3 {
		replicas.Go(func() error { return runDigests(ctx, cluster.Client(), d.pool, d.Fenced) })
	}
	wantErr(t, replicas.Wait(), context.DeadlineExceeded)
	d.want("tenant-7", "07:00")
}

func checkRowsComeAndGo(t *testing.T, d *digests) {
	for _, id := range []string{"stays", "changes", "goes"} {
		must(t, d.Set(d.ctx, id, "*/10 * * * *"))
	}
	once := time.Now().Add(5 * time.Minute)
	must(t, d.SetOnce(d.ctx, "once", once))
	d.sweep(1, 10*time.Minute)
	must(t, d.Set(d.ctx, "changes", "25 * * * *"))
	must(t, d.Remove(d.ctx, "goes"))
	must(t, d.SetOnce(d.ctx, "once", once)) // a repeated request
	time.Sleep(15 * time.Minute)
	must(t, d.Set(d.ctx, "stays", "*/10 * * * *")) // it owes 00:20
	d.sweep(1, 5*time.Minute)
	d.want("stays", "00:10 00:20 00:30")
	d.want("changes", "00:10 00:25")
	d.want("goes", "00:10")
	d.want("once", "00:05")

	d.sweep(1, 5*time.Hour)
	d.want("changes", "00:10 00:25 01:25 05:25")

	wantErr(t, d.Set(d.ctx, "bad", "61 * * * *"), client.ErrInvalidArgument)
	wantText(t, d.Set(d.ctx, strings.Repeat("x", 250), "@daily"), "too long")
	wantText(t, d.SetOnce(d.ctx, "bad", time.Time{}), "due time")
	d.wantRows("row_jobs", 2)
}

// The work that goes first removes the other row, which the sweep has read.
func checkRowsChangeDuringASweep(t *testing.T, d *digests) {
	must(t, d.Set(d.ctx, "a", "@hourly"))
	must(t, d.Set(d.ctx, "b", "@hourly"))
	d.Work = func(ctx context.Context, tx *sql.Tx, id string, due time.Time) error {
		if _, err := tx.Exec("DELETE FROM row_jobs WHERE id <> $1", id); err != nil {
			return err
		}
		return storeDigest(ctx, tx, id, due)
	}
	d.sweep(1, time.Hour)
	d.wantRows("digests", 1)
}

func checkRowsSpread(t *testing.T, d *digests) {
	d.Spread = 5 * time.Minute
	for i := range 40 {
		must(t, d.Set(d.ctx, fmt.Sprint("tenant-", i), "@hourly"))
	}
	for range 2 {
		time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour)))
		d.sweep(5, time.Minute)
	}
	d.wantRows("digests WHERE due % 3600 = 0", 80)
	if most := d.number("SELECT max(n) FROM (SELECT count(*) AS n FROM digests GROUP BY at) sweeps"); most > 15 {
		t.Errorf("one of five sweeps has had %d of 40 rows", most)
	}
}

func checkRowsThatFail(t *testing.T, d *digests) {
	for _, id := range []string{"fails", "panics", "misspelt", "works"} {
		must(t, d.Set(d.ctx, id, "*/10 * * * *"))
	}
	d.exec("UPDATE row_jobs SET expression = 'often' WHERE id = 'misspelt'")
	d.Work = func(ctx context.Context, tx *sql.Tx, id string, due time.Time) error {
		err := storeDigest(ctx, tx, id, due)
		switch id {
		case "fails":
			return errWork
		case "panics":
			panic(errWork)
		}
		return err
	}
	d.sweep(20, time.Minute)
	d.want("works", "00:10 00:20")
	d.wantRows("digests", 2)
	d.wantRows("row_jobs WHERE failures = 4", 3) // at 00:10, 00:11, 00:13 and 00:17

	d.Work = storeDigest
	d.sweep(1, 5*time.Minute)
	d.want("fails", "00:10 00:20")
	d.wantRows("row_jobs WHERE failures > 0", 1)

	must(t, d.SetOnce(d.ctx, "hangs", time.Now()))
	d.Work = func(ctx context.Context, _ *sql.Tx, _ string, _ time.Time) error {
		<-ctx.Done()
		return ctx.Err()
	}
	d.sweep(1, 0)
	d.wantRows("row_jobs WHERE id = 'hangs' AND failures = 1", 1)
}

func checkRowsPrune(t *testing.T, d *digests) {
	d.wantOnce("shop-digests:row:other", realToken, time.Now(), true)
	before := d.number("SELECT count(*) FROM raftlock_fences")
	must(t, d.Set(d.ctx, "stays", "@daily"))
	must(t, d.SetOnce(d.ctx, "once", time.Now()))
	d.sweep(10, 24*time.Hour)
	d.wantRows("raftlock_fences", before+6) // the job and two rows, each with its service
	must(t, d.Prune(d.ctx, time.Now(), 0))
	d.wantRows("raftlock_fences", before+4)
	d.wantRows("raftlock_fences_runs", 1+8)

	must(t, d.SetOnce(d.ctx, "once", time.Now()))
	wantErr(t, d.Sweep(d.ctx, time.Now(), d.token-1), fence.ErrStale)
	d.want("once", "00:00")
}

func checkRowsWithAnotherTable(t *testing.T, d *digests, dialect fence.Dialect) {
	d.FenceTable = "row_fences"
	d.exec("DROP TABLE IF EXISTS row_fences_runs", "DROP TABLE IF EXISTS row_fences")
	d.Fenced = fence.NewDB(d.pool, dialect, fence.WithTable(d.FenceTable))
	must(t, d.Fenced.CreateTable(d.ctx))
	must(t, d.SetOnce(d.ctx, "once", time.Now()))
	d.sweep(1, time.Minute)
	d.wantRows("row_fences_runs", 1)
	must(t, d.Prune(d.ctx, time.Now().AddDate(0, 1, 0), 0))
	d.wantRows("row_fences_runs", 0)
	d.wantRows("row_fences", 2) // the job, and its service
}

// The jobs have the same tenants, and one's name begins with the other's.
func checkRowsOfTwoJobs(t *testing.T, d *digests) {
	weekly := d.Rows
	weekly.Name += "/weekly"
	weekly.Work = func(ctx context.Context, tx *sql.Tx, id string, due time.Time) error {
		return storeDigest(ctx, tx, "weekly-"+id, due)
	}
	for _, id := range []string{"a", "b"} {
		must(t, d.Set(d.ctx, id, "@hourly"))
		must(t, weekly.Set(d.ctx, id, "@hourly"))
	}
	must(t, weekly.SetOnce(d.ctx, "c", time.Now()))
	must(t, d.Remove(d.ctx, "b"))
	d.sweep(1, time.Hour)
	must(t, weekly.Sweep(d.ctx, time.Now(), d.token+1))
	for id, want := range map[string]string{"a": "01:00", "b": "", "c": "", "weekly-a": "01:00", "weekly-b": "01:00", "weekly-c": "00:00"} {
		d.want(id, want)
	}
	must(t, d.Prune(d.ctx, time.Now().AddDate(0, 1, 0), 0))
	d.wantRows("raftlock_fences_runs", 3)
	wantErr(t, d.Fenced.Tx(d.ctx, weekly.Name, d.token, nothing), fence.ErrStale)
}
