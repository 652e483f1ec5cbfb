package stores_test

import (
	"context"
	"database/sql"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/proof"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// A start waits for a repair of the record unless there is proof that none is needed.

// starting is a service on a real database, in virtual time.
type starting struct {
	*testcluster.Deployment
	t              *testing.T
	driver, source string
}

func eachProvingStore(t *testing.T, test func(*testing.T, starting)) {
	for driver, newSource := range map[string]func(*testing.T) string{
		"sqlite": func(t *testing.T) string { return filepath.Join(testsize.MemoryDir(t), "billing.db") },
		"pgx":    func(t *testing.T) string { return startPostgreSQL(t) },
	} {
		t.Run(driver, func(t *testing.T) {
			source := newSource(t)
			synctest.Test(t, func(t *testing.T) { test(t, newStarting(t, driver, source)) })
		})
	}
}

func newStarting(t *testing.T, driver, source string) starting {
	s := starting{testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true}), t, driver, source}
	clusterhooks.OfDeployment(s.Deployment).UseStore(func() arbiter.PrimaryStore {
		return arbiter.OpenSQL(driver, source, "billing").(arbiter.PrimaryStore)
	})
	return s
}

// timeToLock starts instances, and returns when the last one has had a lock.
func (s starting) timeToLock(instances int) time.Duration {
	begun := time.Now()
	for range instances {
		s.Start("")
	}
	var calls sync.WaitGroup
	for _, i := range s.Instances() {
		calls.Go(func() {
			if err := client.Do(s.t.Context(), i.Client(), "first", func(context.Context, int64) error { return nil }); err != nil {
				s.t.Error(err)
			}
		})
	}
	calls.Wait()
	return time.Since(begun)
}

func (s starting) inDatabase(use func(*sql.DB)) {
	synctest.Wait() // SQLite refuses a read during a write
	db, err := sql.Open(s.driver, s.source)
	must(s.t, err)
	defer db.Close()
	use(db)
}

func (s starting) row() (version, record string) {
	s.inDatabase(func(db *sql.DB) {
		must(s.t, db.QueryRow("SELECT version, record FROM raftlock_arbiter WHERE name = 'billing'").Scan(&version, &record))
	})
	return version, record
}

// wantOneHolder damages the record just after a running cluster has renewed it, and starts another instance at once.
func (s starting) wantOneHolder(damage func(*sql.DB)) {
	s.timeToLock(1)
	held, err := client.Hold(s.t.Context(), s.Instances()[0].Client(), "invoices")
	must(s.t, err)
	time.Sleep(5 * time.Second)
	before, _ := s.row()
	for now := before; now == before; now, _ = s.row() {
		time.Sleep(50 * time.Millisecond)
	}
	s.inDatabase(damage)
	if _, err := client.Hold(s.t.Context(), s.Start("").Client(), "invoices", client.WithWait(20*time.Second)); err == nil || held.Err() != nil {
		s.t.Fatalf("the newcomer has got %v, and the holder %v", err, held.Err())
	}
	must(s.t, held.Release(s.t.Context()))
}

func TestStartIsImmediateWhereThatIsProven(t *testing.T) {
	eachProvingStore(t, func(t *testing.T, s starting) {
		if took := s.timeToLock(1); (took < time.Second) != (s.driver == "sqlite") {
			t.Errorf("the first start has taken %v", took)
		}
		for instances, limit := range []time.Duration{1: time.Second, 2: 2 * time.Second, 3: 2 * time.Second, 4: 2 * time.Second} {
			if instances == 0 {
				continue
			}
			s.Stop(s.Instances()...)
			time.Sleep(time.Minute)
			took := s.timeToLock(instances)
			if took >= limit {
				t.Errorf("from zero to %d instances has taken %v", instances, took)
			}
		}
	})
}

func TestStartBesideARunningClusterWaitsForItsRepair(t *testing.T) {
	t.Run("dropped table", func(t *testing.T) {
		eachProvingStore(t, func(t *testing.T, s starting) {
			s.wantOneHolder(func(db *sql.DB) { execAll(t, db, "DROP TABLE raftlock_arbiter") })
		})
	})
	t.Run("restored closed record", func(t *testing.T) {
		eachProvingStore(t, func(t *testing.T, s starting) {
			s.timeToLock(1)
			s.Stop(s.Instances()...)
			version, record := s.row()
			s.wantOneHolder(func(db *sql.DB) {
				_, err := db.Exec("UPDATE raftlock_arbiter SET version = $1, record = $2 WHERE name = 'billing'", version, record)
				must(t, err)
			})
		})
	})
	t.Run("replaced directory", func(t *testing.T) {
		dir := filepath.Join(testsize.MemoryDir(t), "data")
		must(t, os.Mkdir(dir, 0o700))
		synctest.Test(t, func(t *testing.T) {
			newStarting(t, "sqlite", filepath.Join(dir, "billing.db")).wantOneHolder(func(*sql.DB) {
				must(t, os.RemoveAll(dir))
				must(t, os.Mkdir(dir, 0o700))
			})
		})
	})
}

func TestSQLiteStartIsImmediateOnlyThroughTheFilesOwnDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		link    func(file, path string) error
		isQuick bool
	}{"symbolic link": {os.Symlink, true}, "hard link": {os.Link, false}} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(testsize.MemoryDir(t), "billing.db")
			must(t, os.WriteFile(file, nil, 0o600))
			t.Chdir(testsize.MemoryDir(t))
			must(t, c.link(file, "relative.db"))
			synctest.Test(t, func(t *testing.T) {
				if took := newStarting(t, "sqlite", "relative.db").timeToLock(1); (took < time.Second) != c.isQuick {
					t.Errorf("the first start has taken %v", took)
				}
			})
		})
	}
}

// withNewStore closes the store afterwards, because a database with a session cannot be renamed.
func withNewStore(t *testing.T, driver, source string, use func(store arbiter.Store, version string, found proof.Findings)) {
	t.Helper()
	store := arbiter.OpenSQL(driver, source, "billing")
	defer func() { must(t, store.(io.Closer).Close()) }()
	ctx, findings := proof.Ask(t.Context())
	_, version, err := store.Load(ctx)
	must(t, err)
	use(store, version, findings())
}

func writeRecord(ctx context.Context, t *testing.T, driver, source string) {
	t.Helper()
	withNewStore(t, driver, source, func(store arbiter.Store, version string, _ proof.Findings) {
		must(t, store.Swap(ctx, version, []byte("after "+version)))
	})
}

func isProven(t *testing.T, driver, source string) (proven bool) {
	t.Helper()
	withNewStore(t, driver, source, func(_ arbiter.Store, version string, found proof.Findings) { proven = found.ClosedVersion == version })
	return proven
}

func TestPostgreSQLVouchesOnlyForAClosingWriteThatWasNeverAway(t *testing.T) {
	t.Parallel()
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	s.run(bin+"initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres", "data")
	root := "user=postgres dbname=postgres sslmode=disable host=" + s.dir
	start := func(data string) (stop func()) {
		return s.serve(s.command(bin+"postgres", "-D", data, "--fsync=off", "-h", "", "-k", s.dir), syscall.SIGINT, "postgres", root)
	}
	stop, shop := start("data"), strings.Replace(root, "dbname=postgres", "dbname=shop", 1)
	app := shop + " user=app"
	in := func(source string, statements ...string) func() {
		return func() {
			db := connect(t, "postgres", source)
			defer db.Close()
			execAll(t, db, statements...)
		}
	}
	in(root, "CREATE USER app", "CREATE DATABASE shop OWNER app")()
	closing := proof.Closing(t.Context())
	for _, c := range []struct {
		event  string
		keeps  bool
		happen func()
	}{
		{"vacuum", true, in(shop, "VACUUM (FREEZE, ANALYZE) raftlock_arbiter")},
		{"another write", false, func() { writeRecord(t.Context(), t, "pgx", app) }},
		{"a restored row", false, in(shop, "UPDATE raftlock_arbiter SET version = version")},
		{"a renamed table", false, in(shop, "ALTER TABLE raftlock_arbiter RENAME TO away", "ALTER TABLE away RENAME TO raftlock_arbiter")},
		{"a moved table", false, in(shop, "CREATE SCHEMA old", "ALTER TABLE raftlock_arbiter SET SCHEMA old", "ALTER TABLE old.raftlock_arbiter SET SCHEMA public")},
		{"a renamed schema", false, in(shop, "ALTER SCHEMA public RENAME TO away", "ALTER SCHEMA away RENAME TO public")},
		{"a renamed database", false, in(root, "ALTER DATABASE shop RENAME TO away", "ALTER DATABASE away RENAME TO shop")},
		{"a copied database", false, in(root, "ALTER DATABASE shop RENAME TO away", "CREATE DATABASE shop TEMPLATE away OWNER app")},
		{"a restored dump", false, func() {
			s.run(bin+"pg_dump", "-h", s.dir, "-U", "postgres", "-Fc", "-f", "dump", "shop")
			s.run(bin+"pg_restore", "-h", s.dir, "-U", "postgres", "--clean", "-d", "shop", "dump")
		}},
		{"a promoted standby", false, func() {
			s.run(bin+"pg_basebackup", "-D", "standby", "-h", s.dir, "-U", "postgres", "-c", "fast", "--no-sync", "-R")
			stop()
			start("standby")
			in(root, "SELECT pg_promote()")()
		}},
	} {
		if writeRecord(closing, t, "pgx", app); !isProven(t, "pgx", app) || !isProven(t, "postgres", shop) {
			t.Errorf("before %s, a closing write is not proven", c.event)
		}
		if c.happen(); isProven(t, "pgx", app) != c.keeps {
			t.Errorf("after %s, want a proof: %v", c.event, c.keeps)
		}
	}
	in(shop, "REVOKE EXECUTE ON FUNCTION txid_current() FROM PUBLIC")()
	if writeRecord(closing, t, "pgx", app); isProven(t, "pgx", app) { // the write itself has succeeded
		t.Error("a role without the rights has a proof")
	}
}

func TestPostgreSQLVouchesThroughPgBouncer(t *testing.T) {
	t.Parallel()
	pooled := startPgBouncer(t, startPostgreSQL(t))
	for driver, source := range map[string]string{"pgx": pooled, "postgres": pooled + " binary_parameters=yes"} {
		if writeRecord(proof.Closing(t.Context()), t, driver, source); !isProven(t, driver, source) {
			t.Errorf("%s has no proof", driver)
		}
	}
}
