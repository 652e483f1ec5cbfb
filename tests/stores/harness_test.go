package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	_ "github.com/uptrace/bun/driver/pgdriver"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/raftlock/raftlock/fence"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("gorm.io/gorm/internal/lru.NewLRU[...].func1")) // GORM cannot stop it
}

const (
	patience  = 2 * time.Minute
	realToken = int64(1_798_755_018_768_445)
	workers   = 8
)

var (
	errWork = errors.New("the work has failed")
	monday  = time.Date(2027, 1, 4, 2, 0, 0, 0, time.UTC)
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantErr may be called from any goroutine, and with nil.
func wantErr(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func wantText(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}

func connect(t testing.TB, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	must(t, err)
	db.SetMaxIdleConns(workers)
	t.Cleanup(func() { _ = db.Close() }) // the server may have ended
	return db
}

func sqliteFile(t testing.TB) string {
	return "file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=busy_timeout(120000)&_pragma=journal_mode(WAL)&_pragma=synchronous(off)"
}

// database is one way to reach a database.
type database struct {
	dialect        fence.Dialect
	driver, source string
	level          sql.IsolationLevel
	single         bool   // with SingleCommit
	service        string // the arbiter's name in the shop's context, except at READ UNCOMMITTED
}

// inBothModes runs test with and without SingleCommit.
func (d database) inBothModes(t *testing.T, test func(*testing.T, database)) {
	t.Run("default", func(t *testing.T) { test(t, d) })
	d.single = true
	t.Run("SingleCommit", func(t *testing.T) { test(t, d) })
}

func (d database) newDB(pool *sql.DB, opts ...fence.Option) *fence.DB {
	if d.single {
		opts = append(opts, fence.SingleCommit())
	}
	return fence.NewDB(pool, d.dialect, opts...)
}

// shop is a database with empty fence tables, and the empty table "orders".
type shop struct {
	database
	*fence.DB
	t    testing.TB
	ctx  context.Context
	pool *sql.DB
}

func (d database) open(t testing.TB) *shop {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	if d.level != sql.LevelReadUncommitted {
		ctx = ofService{ctx, d.service}
	}
	s := &shop{database: d, t: t, ctx: ctx, pool: connect(t, d.driver, d.source)}
	s.DB = s.with()
	s.dropFences()
	s.exec("DROP TABLE IF EXISTS orders", "CREATE TABLE orders (n BIGINT NOT NULL)")
	must(t, s.CreateTable(ctx))
	return s
}

// with returns another DB for the same pool. By default, no timeout hides a transaction that is stuck.
func (s *shop) with(opts ...fence.Option) *fence.DB {
	return s.newDB(s.pool, append([]fence.Option{fence.WithIsolation(s.level), fence.WithIdleTimeout(time.Hour)}, opts...)...)
}

func (s *shop) dropFences() {
	s.exec("DROP TABLE IF EXISTS raftlock_fences", "DROP TABLE IF EXISTS raftlock_fences_runs")
}

func (s *shop) exec(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		_, err := s.pool.ExecContext(s.ctx, statement)
		must(s.t, err)
	}
}

func (s *shop) number(query string) (n int64) {
	s.t.Helper()
	must(s.t, s.pool.QueryRowContext(s.ctx, query).Scan(&n))
	return n
}

func (s *shop) wantRows(table string, want int64) {
	s.t.Helper()
	if got := s.number("SELECT count(*) FROM " + table); got != want {
		s.t.Errorf("%s has %d rows, want %d", table, got, want)
	}
}

func (s *shop) wantOnce(name string, token int64, due time.Time, want bool) {
	s.t.Helper()
	if ran, err := s.Once(s.ctx, name, token, due, order(1)); ran != want || err != nil {
		s.t.Errorf("Once(%q, %v) = %v, %v; want %v", name, due, ran, err, want)
	}
}

// await polls a query until its result is above zero. MariaDB caches its list of transactions for 100 ms.
func (s *shop) await(query string) {
	s.t.Helper()
	for pause := 5 * time.Millisecond; s.number(query) <= 0; pause = min(2*pause, 150*time.Millisecond) {
		time.Sleep(pause)
	}
}

func (s *shop) needsServer() {
	if s.dialect == fence.SQLite {
		s.t.Skip("SQLite runs one transaction at a time, and has no timeout")
	}
}

func (s *shop) needs(dialect fence.Dialect) {
	if s.dialect != dialect {
		s.t.Skip("only for", dialect)
	}
}

// lockWaits returns a query for the number of sessions that wait for a lock.
func (s *shop) lockWaits() string {
	return map[fence.Dialect]string{
		fence.PostgreSQL: "SELECT (SELECT count(*) FROM pg_locks WHERE NOT granted)",
		fence.MySQL:      "SELECT (SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT')",
	}[s.dialect]
}

// background calls fn in a goroutine, and returns a function that waits for its result.
func (s *shop) background(fn func() error) (result func() error) {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	return sync.OnceValue(func() error { return <-done })
}

// freeze places an order, and keeps its transaction open until thaw.
func (s *shop) freeze(db *fence.DB, name string, token int64) (thaw func() error) {
	return s.freezeIn(db.Tx, name, token)
}

func (s *shop) freezeIn(inTx txFunc, name string, token int64) (thaw func() error) {
	begun, resume, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		result <- inTx(s.ctx, name, token, func(tx *sql.Tx) error {
			err := order(token)(tx)
			close(begun)
			<-resume
			return err
		})
	}()
	select {
	case <-begun:
	case err := <-result:
		s.t.Fatal(err)
	}
	thaw = sync.OnceValue(func() error { close(resume); return <-result })
	s.t.Cleanup(func() { _ = thaw() })
	return thaw
}

func (s *shop) never(*sql.Tx) error {
	s.t.Error("the function was called")
	return nil
}

func nothing(*sql.Tx) error { return nil }

func order(n int64) func(*sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := tx.Exec(fmt.Sprintf("INSERT INTO orders VALUES (%d)", n))
		return err
	}
}

func orderAndFail(tx *sql.Tx) error { return errors.Join(order(1)(tx), errWork) }

func inParallel(fn func(worker int)) {
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() { fn(i) })
	}
	all.Wait()
}

// txFunc is DB.Tx, or its counterpart without fencing.
type txFunc func(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error

func unfenced(db *sql.DB) txFunc {
	return func(ctx context.Context, _ string, _ int64, fn func(*sql.Tx) error) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := fn(tx); err != nil {
			return err
		}
		return tx.Commit()
	}
}
