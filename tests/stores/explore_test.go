package stores_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

var (
	exploreRuns  = flag.Int("explore.runs", 0, "how often Explore must find each mistake, each time with 30 other seeds; 0 tries a few, once")
	exploreSeeds = flag.Int("explore.seeds", 1, "how many seeds each corrected service must pass")
	childSeed    = flag.Uint64("explore.child", 0, "internal: the first seed of a child process")
	childServer  = flag.String("explore.server", "", "internal: the database server of a child process")
)

// childCPU is the time that all child processes have used.
var childCPU atomic.Int64

// failInChild returns the output of a child process as an error, or nil if its tests pass.
func failInChild(tb testing.TB, pattern, server string, seed int) error {
	self, err := os.Executable()
	must(tb, err)
	child := exec.CommandContext(tb.Context(), self, "-test.run="+pattern, "-test.cpu=1", "-test.timeout=10m",
		fmt.Sprint("-explore.child=", seed), "-explore.server="+server, fmt.Sprint("-explore.seeds=", *exploreSeeds))
	out, err := child.CombinedOutput()
	if state := child.ProcessState; state != nil {
		childCPU.Add(int64(state.UserTime() + state.SystemTime()))
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\n%s", err, out)
}

// serverOfParent starts a server, except in a child process.
func serverOfParent(t *testing.T, start func(testing.TB) string) string {
	if *childSeed != 0 {
		return *childServer
	}
	return start(t)
}

type scenarioFunc = func(*testing.T, *testcluster.Scenario)

// check expects Explore to find the bug, in a child process that runs the same test, and to pass the fix.
func (m mistake) check(t *testing.T, server string, scenario func(bug bool) scenarioFunc) {
	explore := func(t *testing.T, bug bool, first uint64, count int) {
		testcluster.Explore(t, scenario(bug), testcluster.WithSeeds(first, count), testcluster.WithStartTime(m.start))
	}
	t.Run("fix", func(t *testing.T) { explore(t, false, 1, *exploreSeeds) })
	t.Run("bug", func(t *testing.T) {
		if *childSeed != 0 {
			explore(t, true, *childSeed, cmp.Or(m.seeds, 30))
			return
		}
		for run := range max(*exploreRuns, 1) {
			out := fmt.Sprint(failInChild(t, "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$", server, 100*run+1))
			if !regexp.MustCompile(m.told).MatchString(out) {
				t.Errorf("run %d lacks %q: %s", run, m.told, out)
			}
			t.Log(regexp.MustCompile(`seed \d+ has failed|needs no fault|only .* faults`).FindAllString(out, -1))
		}
	})
}

func createAccount(t *testing.T, db *sql.DB, dialect fence.Dialect) {
	_, err := db.Exec(`DROP TABLE IF EXISTS account; DROP TABLE IF EXISTS raftlock_fences; DROP TABLE IF EXISTS raftlock_fences_runs;
		DROP TABLE IF EXISTS booked; CREATE TABLE booked (id TEXT);
		CREATE TABLE account (balance BIGINT, deposits BIGINT, token BIGINT); INSERT INTO account VALUES (0, 0, 0)`)
	must(t, errors.Join(err, fence.NewDB(db, dialect).CreateTable(t.Context())))
}

func checkAccount(t *testing.T, db *sql.DB) {
	if err := damageIn(db); err != nil {
		t.Error(err)
	}
}

func damageIn(db *sql.DB) error {
	var balance, deposits, repeats int
	err := db.QueryRow("SELECT balance, deposits, (SELECT count(id) - count(DISTINCT id) FROM booked) FROM account").Scan(&balance, &deposits, &repeats)
	switch {
	case balance != deposits:
		return fmt.Errorf("the balance is %d after %d deposits", balance, deposits)
	case repeats > 0:
		return fmt.Errorf("%d orders are booked twice", repeats)
	}
	return err
}

// scenario runs on PostgreSQL, or on SQLite if server is empty. Its only check is that of the final data.
func (m mistake) scenario(server string, bug bool) scenarioFunc {
	return func(t *testing.T, s *testcluster.Scenario) {
		d := database{dialect: fence.PostgreSQL, driver: "pgx", source: server}
		if server == "" {
			d = database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)}
		}
		own := connect(t, d.driver, d.source)
		createAccount(t, own, d.dialect)
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB(d.driver, d.source)
			if err != nil {
				return err
			}
			return m.serve(&depositor{Process: p, db: db, fenced: fence.NewDB(db, d.dialect), bug: bug}, ctx)
		})
		checkAccount(t, own)
	}
}

func checkMistake(t *testing.T, server, name string) {
	m := mistakes[name]
	t.Run(name, func(t *testing.T) {
		m.check(t, server, func(bug bool) scenarioFunc { return m.scenario(server, bug) })
	})
}

func TestExploreSQLite(t *testing.T) {
	few := []string{"second_daily_job", "no_release", "retry_of_Tx", "split_migration"}
	for name := range mistakes {
		if *exploreRuns > 0 || *childSeed != 0 || slices.Contains(few, name) {
			checkMistake(t, "", name)
		}
	}
	checkOpenDB(t, "")
}

func TestExplorePostgreSQL(t *testing.T) {
	server := serverOfParent(t, startPostgreSQL)
	for _, name := range []string{"no_token", "commit_after_release", "nightly_job", "no_Check"} {
		checkMistake(t, server, name)
	}
	checkOpenDB(t, server)
	t.Run("scans", func(t *testing.T) { checkScansOfPgx(t, server) })
}

// fakeAccount takes the two steps of a deposit, on a store that costs nothing.
func fakeAccount(_ *testing.T, s *testcluster.Scenario) {
	s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
		return everyTwoSeconds(ctx, func() error {
			return client.Do(ctx, p.Client(), "account", func(ctx context.Context, _ int64) error {
				return errors.Join(testcluster.Step(ctx), testcluster.Step(ctx))
			})
		})
	})
}

var benchmarkedStores = map[string]scenarioFunc{
	"fake":    fakeAccount,
	"SQLite":  mistakes["read_lock"].scenario("", false),
	"fenced":  mistakes["no_token"].scenario("", false),
	"checked": mistakes["no_token"].scenario("", false),
}

func TestExploreBenchmarkChild(t *testing.T) {
	opts := []testcluster.ExploreOption{testcluster.WithSeeds(1, *exploreSeeds)}
	if *childServer == "checked" {
		opts = append(opts, testcluster.CheckLocks())
	}
	if *childSeed != 0 {
		testcluster.Explore(t, benchmarkedStores[*childServer], opts...)
	}
}

// A child process runs the seeds, because virtual time needs a *testing.T.
func BenchmarkExplore(b *testing.B) {
	took := map[string]float64{}
	for b.Loop() {
		for store := range benchmarkedStores {
			begun := time.Now()
			must(b, failInChild(b, "^TestExploreBenchmarkChild$", store, 1))
			took[store] += time.Since(begun).Seconds()
		}
	}
	b.ReportMetric(took["fake"]/float64(b.N**exploreSeeds), "s/seed")
	b.ReportMetric(took["SQLite"]/took["fake"], "SQLite/fake")
	b.ReportMetric(took["fenced"]/took["fake"], "fenced/fake")
	b.ReportMetric(took["checked"]/took["fenced"], "checked/fenced")
}
