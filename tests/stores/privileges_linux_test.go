package stores_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/pressly/goose/v3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// The default privileges are those of a database with an HTTP API, and of a service with a second role.
func TestNewTablesAreClosedToVisitors(t *testing.T) {
	t.Parallel()
	source := startPostgreSQL(t)
	admin := connect(t, "pgx", source)
	execAll(t, admin, "CREATE ROLE anon", "CREATE ROLE authenticated", "CREATE USER worker",
		"ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated, worker")
	wantAccess := func(role, table, want string) {
		t.Helper()
		wantValue(t, admin, "SELECT has_table_privilege('"+role+"', '"+table+"', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')", want)
	}
	exposure := func(driver, source string) string {
		store := closing(t, arbiter.OpenSQL(driver, source, "billing"))
		renewRecord(t, store)
		return strings.Join(arbiter.Describe(store).Warnings, "")
	}
	for driver, own := range map[string]string{"pgx": source, "postgres": source, "pg": bunURL(t, source)} {
		execAll(t, admin, "DROP TABLE IF EXISTS raftlock_arbiter, raftlock_fences, raftlock_fences_runs")
		fenced := fence.NewDB(connect(t, driver, own), fence.PostgreSQL)
		inParallel(func(int) {
			_, _, err := closing(t, arbiter.OpenSQL(driver, own, "billing")).Load(t.Context())
			wantErr(t, err, nil)
			wantErr(t, fenced.CreateTable(t.Context()), nil)
		})
		for _, table := range []string{"raftlock_arbiter", "raftlock_fences", "raftlock_fences_runs"} {
			wantAccess("anon", table, "false")
			wantAccess("authenticated", table, "false")
			wantAccess("worker", table, "true")
		}
		must(t, fence.NewDB(connect(t, "pgx", source+" user=worker"), fence.PostgreSQL).CreateTable(t.Context()))
		if warning := exposure(driver, own) + exposure("pgx", source+" user=worker"); warning != "" {
			t.Errorf("%s: a closed table gives the warning %q", driver, warning)
		}

		for _, role := range []string{"anon", "public"} {
			execAll(t, admin, "GRANT SELECT ON raftlock_arbiter, raftlock_fences TO "+role)
			_, cure, found := strings.Cut(exposure(driver, own), "run: ")
			if !found {
				t.Fatalf("%s: no warning about %s", driver, role)
			}
			execAll(t, admin, cure)
			wantAccess("anon", "raftlock_arbiter", "false")
			must(t, fenced.CreateTable(t.Context()))
			wantAccess(role, "raftlock_fences", "true")
		}
	}
	execAll(t, admin, "GRANT SELECT ON raftlock_arbiter TO anon")
	wantLogged(t, arbiter.OpenSQL("pgx", source, "orders"), "the arbiter's table is open to the roles anon")
	execAll(t, admin, "ALTER TABLE raftlock_arbiter ENABLE ROW LEVEL SECURITY")
	if warning := exposure("pgx", source); warning != "" {
		t.Errorf("a table with row-level security gives the warning %q", warning)
	}
}

// Migration tools send a script whole, or split it at each semicolon, or at those that end a line.
func TestSchemaScriptsCloseTheirTables(t *testing.T) {
	t.Parallel()
	admin := connect(t, "pgx", startPostgreSQL(t))
	record, err := arbiter.Schema(fence.PostgreSQL)
	must(t, err)
	tokens, err := fence.Schema(fence.PostgreSQL)
	must(t, err)
	script := record + tokens
	execAll(t, admin, script) // none of the roles exists
	execAll(t, admin, "CREATE ROLE anon", "CREATE ROLE anonymous", "CREATE ROLE web_anon", "CREATE ROLE authenticated", "CREATE ROLE worker",
		"ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, anonymous, web_anon, authenticated, worker")
	for name, migrate := range map[string]func(*testing.T){
		"whole": func(t *testing.T) { execAll(t, admin, script) },
		"split": func(t *testing.T) { execAll(t, admin, strings.Split(script, ";")...) },
		"goose": func(t *testing.T) {
			provider, err := goose.NewProvider(goose.DialectPostgres, admin, fstest.MapFS{"1_raftlock.sql": {Data: []byte("-- +goose Up\n" + script)}})
			must(t, err)
			_, err = provider.Up(t.Context())
			must(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			wantOpenTables := func(role, want string) {
				t.Helper()
				wantValue(t, admin, "SELECT coalesce(string_agg(relname, ' ' ORDER BY relname), '') FROM pg_class WHERE relname LIKE 'raftlock%' AND relkind = 'r'"+
					" AND has_table_privilege('"+role+"', oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')", want)
			}
			execAll(t, admin, "DROP TABLE raftlock_arbiter, raftlock_fences, raftlock_fences_runs")
			migrate(t)
			wantOpenTables("anon", "")
			wantOpenTables("web_anon", "")
			wantOpenTables("authenticated", "")
			wantOpenTables("anonymous", "")
			wantOpenTables("worker", "raftlock_arbiter raftlock_fences raftlock_fences_runs")
			execAll(t, admin, "GRANT SELECT ON raftlock_arbiter, raftlock_fences TO anon", script) // the owner's later grants stay
			wantOpenTables("anon", "raftlock_arbiter raftlock_fences")
		})
	}
}

// wantLogged runs a member until its log has the text.
func wantLogged(t *testing.T, store arbiter.Store, text string) {
	var log testlog.Buffer
	member, err := embed.Open(embed.Config{
		Arbiter: store, ListenPeer: testport.Reserve(t), DataDir: t.TempDir(), Ephemeral: true, LeaveTimeout: time.Millisecond,
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	must(t, err)
	defer member.Close()
	for limit := time.After(patience); !strings.Contains(log.String(), text); {
		select {
		case <-limit:
			t.Fatalf("the log lacks %q:\n%s", text, &log)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
