package stores_test

import (
	"context"
	"database/sql"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// primaryOf returns the ID that a new store reads.
func primaryOf(t *testing.T, driver, source string) string {
	t.Helper()
	store := arbiter.OpenSQL(driver, source, "billing").(arbiter.PrimaryStore)
	defer func() { must(t, store.(io.Closer).Close()) }() // before the server crashes
	var ids [2]string                                     // the first read finds the statement, and the second remembers it
	for i := range ids {
		_, _, from, err := store.LoadFromPrimary(t.Context())
		must(t, err)
		ids[i] = from.ID
	}
	wantPrimary(t, "in the next read", ids[0], ids[1], true)
	return ids[0]
}

func wantPrimary(t *testing.T, when, before, after string, same bool) {
	t.Helper()
	if before == "" || after == "" || (before == after) != same {
		t.Errorf("%s, the ID goes from %q to %q; want the same: %v", when, before, after, same)
	}
}

// serve starts a server, and returns a function that ends it with the signal.
func (s *server) serve(cmd *exec.Cmd, stop os.Signal, driver, source string) func() {
	pool := connect(s.t, driver, source)
	pool.SetMaxIdleConns(0)
	s.start(cmd, stop, pool.Ping)
	return func() {
		must(s.t, cmd.Process.Signal(stop))
		for limit := time.After(patience); cmd.Process.Signal(syscall.Signal(0)) == nil; {
			select {
			case <-limit:
				s.t.Fatalf("%s does not end", cmd)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
}

func TestPrimaryOfPostgreSQL(t *testing.T) {
	t.Parallel()
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	s.run(bin+"initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres", "data")
	source := "user=postgres dbname=postgres sslmode=disable host=" + s.dir
	app := source + " user=app"
	start := func(data string) (crash func()) {
		return s.serve(s.command(bin+"postgres", "-D", data, "-h", "", "-k", s.dir), syscall.SIGQUIT, "postgres", source)
	}
	admin := func() *sql.DB { return connect(t, "postgres", source) }

	start("data")
	execAll(t, admin(), "CREATE USER app", "GRANT CREATE ON SCHEMA public TO app")
	first := primaryOf(t, "pgx", app)
	s.run(bin+"pg_basebackup", "-D", "standby", "-h", s.dir, "-U", "postgres", "-c", "fast", "--no-sync")
	s.run(bin+"pg_ctl", "stop", "-D", "data", "-m", "fast")
	crash := start("data")
	wantPrimary(t, "in a clean restart", first, primaryOf(t, "pgx", app), true)
	wantPrimary(t, "for a superuser with lib/pq", first, primaryOf(t, "postgres", source+" timezone=Asia/Tokyo"), true)
	wantPrimary(t, "with bun", first, primaryOf(t, "pg", "unix://app@postgres"+s.dir+"/.s.PGSQL.5432?sslmode=disable"), true)
	execAll(t, admin(), "REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC")
	refused := primaryOf(t, "pgx", app)
	crash()
	crash = start("data")
	wantPrimary(t, "in a crash, without the right to ask", refused, primaryOf(t, "pgx", app), false)
	execAll(t, admin(), "GRANT EXECUTE ON FUNCTION pg_control_system() TO PUBLIC")
	wantPrimary(t, "in a crash", first, primaryOf(t, "pgx", app), false)
	crash()

	standbySignal := filepath.Join(s.dir, "standby", "standby.signal")
	must(t, os.WriteFile(standbySignal, nil, 0o644))
	start("standby")
	_, _, _, err := closing(t, arbiter.OpenSQL("pgx", app, "billing")).(arbiter.PrimaryStore).LoadFromPrimary(t.Context())
	wantText(t, err, "connect to the primary")
	s.run(bin+"pg_ctl", "stop", "-D", "standby", "-m", "fast")
	must(t, os.Remove(standbySignal))
	crash = start("standby")
	restarted := primaryOf(t, "pgx", app)
	wantPrimary(t, "on a standby that is restarted as the primary", first, restarted, false)
	crash()

	must(t, os.WriteFile(standbySignal, nil, 0o644))
	start("standby")
	wantValue(t, admin(), "SELECT pg_promote()", "true")
	promoted := primaryOf(t, "pgx", app)
	wantPrimary(t, "in a promotion", restarted, promoted, false)
	execAll(t, admin(), "DROP TABLE raftlock_arbiter")
	wantPrimary(t, "with a new table, as in a restore", promoted, primaryOf(t, "pgx", app), false)
}

// A copy of the stopped primary has its system identifier, its timeline and its statistics.
func TestPrimaryFromAColdCopy(t *testing.T) {
	t.Parallel()
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	s.run(bin+"initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres", "data")
	sourceOf := func(port string) string {
		return "user=postgres dbname=postgres sslmode=disable host=" + s.dir + " port=" + port
	}
	primary, standby := sourceOf("5432"), sourceOf("5433")
	start := func(data, port string) (stop func()) {
		server := s.command(bin+"postgres", "-D", data, "-h", "", "-k", s.dir, "-p", port, "-c", "fsync=off", "-c", "primary_conninfo="+primary)
		return s.serve(server, syscall.SIGINT, "postgres", sourceOf(port))
	}
	stop := start("data", "5432")
	first := primaryOf(t, "pgx", primary)
	stop()
	for _, copied := range []string{"restarted", "promoted"} {
		s.run("/bin/cp", "-a", "data", copied)
		must(t, os.WriteFile(filepath.Join(s.dir, copied, "standby.signal"), nil, 0o644))
	}
	start("data", "5432")
	wantPrimary(t, "in the restart for the copy", first, primaryOf(t, "pgx", primary), true)

	start("restarted", "5433")()
	must(t, os.Remove(filepath.Join(s.dir, "restarted", "standby.signal")))
	stop = start("restarted", "5433")
	wantPrimary(t, "on a copy that is restarted as the primary", first, primaryOf(t, "pgx", standby), false)
	stop()

	// A promotion has its own timeline. Its ID must stay as earlier releases compute it, and as it is after a restart.
	stop = start("promoted", "5433")
	admin := connect(t, "postgres", standby)
	(&shop{t: t, ctx: t.Context(), pool: admin}).await("SELECT count(pg_last_wal_receive_lsn())")
	wantValue(t, admin, "SELECT pg_promote()", "true")
	promoted := primaryOf(t, "pgx", standby)
	wantPrimary(t, "in the promotion of a copy", first, promoted, false)
	stop()
	start("promoted", "5433")
	wantPrimary(t, "in a clean restart after that", promoted, primaryOf(t, "pgx", standby), true)
}

// The nodes are different primaries, and a load balancer gives each instance another one.
func TestRolloutOnGalera(t *testing.T) {
	one, two := startGalera(t)
	wantPrimary(t, "on another node", primaryOf(t, "mysql", one.source), primaryOf(t, "mysql", two.source), false)
	start := func(d database) *embed.Member {
		member, err := embed.Start(t.Context(), embed.Config{Arbiter: arbiter.OpenSQL("mysql", d.source, "billing"), ArbiterGrace: 10 * time.Second, ListenPeer: testport.Reserve(t)})
		must(t, err)
		t.Cleanup(func() { _ = member.Close() })
		return member
	}
	old, next := start(one), start(two)
	must(t, client.Do(t.Context(), next.Client(), "kept", func(ctx context.Context, _ int64) error {
		must(t, old.Close())
		select {
		case <-ctx.Done():
		case <-time.After(15 * time.Second): // longer than the TTL, and than any mandate from the first node
		}
		return nil
	}, client.WithTTL(10*time.Second)))
}

func TestPrimaryOfMySQL(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		s := newServer(t)
		s.run("/usr/bin/mariadb-install-db", "--no-defaults", "--datadir="+s.dir+"/data", "--force", "--auth-root-authentication-method=normal", "--skip-test-db")
		checkPrimaryOfMySQL(t, s, "/usr/sbin/mariadbd")
	})
	t.Run("MySQL", func(t *testing.T) {
		if *mysqld == "" {
			t.Skip("needs Oracle's MySQL: make stores-mysql")
		}
		s := newServer(t)
		s.run(*mysqld, "--no-defaults", "--datadir="+s.dir+"/data", "--initialize-insecure")
		checkPrimaryOfMySQL(t, s, *mysqld, "--mysqlx=OFF")
	})
}

func checkPrimaryOfMySQL(t *testing.T, s *server, program string, args ...string) {
	root := "root@unix(" + s.dir + "/socket)/"
	source := root + "shop"
	args = append([]string{"--no-defaults", "--datadir=" + s.dir + "/data", "--socket=" + s.dir + "/socket", "--skip-networking", "--log-bin=log", "--sync-binlog=1"}, args...)
	crash := s.serve(s.command(program, args...), syscall.SIGKILL, "mysql", root)
	admin := connect(t, "mysql", root)
	admin.SetMaxIdleConns(0)
	execAll(t, admin, "CREATE DATABASE shop")
	if !strings.Contains(program, "mariadb") { // the MariaDB of these tests has no system tables
		execAll(t, admin, "CREATE USER app", "GRANT CREATE, SELECT, INSERT, UPDATE ON shop.* TO app")
		source = strings.Replace(source, "root", "app", 1)
	}
	with := func(setting string) string {
		execAll(t, admin, "SET GLOBAL "+setting+" = 0")
		defer execAll(t, admin, "SET GLOBAL "+setting+" = 1")
		return primaryOf(t, "mysql", source)
	}
	first, unflushed, unsynced := primaryOf(t, "mysql", source), with("innodb_flush_log_at_trx_commit"), with("sync_binlog")
	wantPrimary(t, "with other options of the driver", first, primaryOf(t, "mysql", source+"?interpolateParams=true&parseTime=true&charset=latin1"), true)
	<-time.After(time.Second) // the start time has whole seconds
	wantPrimary(t, "after a second without flushes", unflushed, with("innodb_flush_log_at_trx_commit"), true)
	crash()
	s.serve(s.command(program, args...), syscall.SIGKILL, "mysql", root)
	wantPrimary(t, "in a crash", first, primaryOf(t, "mysql", source), true)
	wantPrimary(t, "in a crash without flushes", unflushed, with("innodb_flush_log_at_trx_commit"), false)
	wantPrimary(t, "in a crash without a synced binary log", unsynced, with("sync_binlog"), false)
	execAll(t, admin, "SET GLOBAL server_id = 2")
	wantPrimary(t, "on a replica at the same address", first, primaryOf(t, "mysql", source), false)
}
