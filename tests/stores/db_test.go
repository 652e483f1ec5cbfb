package stores_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// checks share one server for each dialect, because a server takes seconds to start.
var checks = []struct {
	name      string
	run       func(*testing.T, *shop)
	eachLevel bool
}{
	{"every outcome fences", checkEveryOutcomeFences, true},
	{"interleaved holders", checkInterleavedHolders, true},
	{"change before begin", checkChangeBeforeBegin, true},
	{"several names", checkSeveralNames, true},
	{"all locks of a hold", checkAllLocksOfAHold, true},
	{"many names wait", checkManyNamesWait, false},
	{"many names overlap", checkManyNamesOverlap, false},
	{"thousands of names", checkThousandsOfNames, false},
	{"successor waits", checkSuccessorWaits, true},
	{"parallel", checkParallel, true},
	{"new names", checkNewNames, true},
	{"once", checkOnce, true},
	{"once in parallel", checkOnceInParallel, true},
	{"second service", checkSecondService, true},
	{"new owner", checkNewOwner, false},
	{"services race", checkServicesRace, false},
	{"service of version 1", checkServiceOfVersion1, false},
	{"check", checkCheck, true},
	{"check waits", checkCheckWaits, true},
	{"no multixacts", checkNoMultixacts, true},
	{"round trips", checkRoundTrips, true},
	{"who stores the token", checkWhoStoresTheToken, true},
	{"remembered token", checkRememberedToken, true},
	{"serializable by default", checkSerializableByDefault, false},
	{"other encodings", checkNamesInOtherEncodings, false},
	{"rejectReadOnly", checkRejectReadOnly, false},
	{"deadline after a commit", checkContextEndsAfterEarlyCommit, false},
	{"deadline with dirty reads", checkContextEndsWithDirtyReads, false},
	{"ended early", checkEndedEarly, false},
	{"ignored failure", checkIgnoredFailure, false},
	{"DDL in MySQL", checkDDLInMySQL, false},
	{"deadlock in MySQL", checkDeadlockInMySQL, false},
	{"pgx begins", checkPgxBegins, false},
	{"open rows", checkOpenRows, false},
	{"clean-up inside once", checkCleanUpInsideOnce, false},
	{"unknown outcome", checkUnknownOutcome, false},
	{"refused commit", checkRefusedCommit, false},
	{"waiters leave the pool free", checkWaitersLeaveThePoolFree, false},
	{"abandoned waits", checkAbandonedWaits, false},
	{"autocommit off", checkAutocommitOff, false},
	{"MySQL's session", checkMySQLSession, false},
	{"no right to create", checkNoRightToCreate, false},
	{"frozen holder", checkFrozenHolder, false},
	{"session", checkSession, false},
	{"dead connections", checkDeadConnections, false},
	{"raw", checkRaw, false},
	{"raw after rollback", checkRawAfterRollback, false},
	{"job", checkJob, false},
	{"job that ends early", checkJobThatEndsEarly, false},
	{"names", checkNames, false},
	{"names are arguments", checkNamesAreArguments, true},
	{"only the named locks", checkOnlyNamed, false},
	{"unsupported server", checkUnsupportedServer, false},
	{"wrong setup", checkWrongSetup, false},
	{"create table", checkCreateTable, false},
	{"fixture", checkFixture, false},
}

func TestDB(t *testing.T) {
	t.Parallel()
	levels := []sql.IsolationLevel{sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		runChecks(t, database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)}, sql.LevelSerializable)
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		source := startPostgreSQL(t)
		runChecks(t, database{dialect: fence.PostgreSQL, driver: "pgx", source: source, service: "shop"}, levels...)
		t.Run("pq, serializable by default", func(t *testing.T) {
			runChecks(t, database{dialect: fence.PostgreSQL, driver: "postgres", source: source + " default_transaction_isolation=serializable"})
		})
		t.Run("bun", func(t *testing.T) {
			database{dialect: fence.PostgreSQL, driver: "pg", source: bunURL(t, source), service: "shop"}.inBothModes(t, func(t *testing.T, d database) {
				for name, check := range map[string]func(*testing.T, *shop){
					"outcomes": checkEveryOutcomeFences, "once": checkOnce, "ended early": checkEndedEarly, "ignored failure": checkIgnoredFailure,
					"refused commit": checkRefusedCommit, "check": checkCheck, "check waits": checkCheckWaits, "names": checkNames, "create table": checkCreateTable,
				} {
					t.Run(name, func(t *testing.T) { check(t, d.open(t)) })
				}
			})
		})
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		source := startMariaDB(t)
		runChecks(t, database{dialect: fence.MySQL, driver: "mysql", source: source, service: "shop"}, levels...)
		t.Run("found rows, serializable by default", func(t *testing.T) {
			runChecks(t, database{dialect: fence.MySQL, driver: "mysql", source: source + "?clientFoundRows=true&interpolateParams=true&tx_isolation='SERIALIZABLE'"})
		})
	})
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		source := startMySQL(t)
		runChecks(t, database{dialect: fence.MySQL, driver: "mysql", source: source, service: "shop"}, levels...)
		t.Run("found rows, serializable by default", func(t *testing.T) {
			runChecks(t, database{dialect: fence.MySQL, driver: "mysql", source: source + "?clientFoundRows=true&interpolateParams=true&transaction_isolation='SERIALIZABLE'"})
		})
	})
}

// bunURL converts the source of a server with a Unix socket.
func bunURL(t *testing.T, source string) string {
	config, err := pgx.ParseConfig(source)
	must(t, err)
	return fmt.Sprintf("unix://postgres@postgres%s/.s.PGSQL.%d?sslmode=disable&read_timeout=120&write_timeout=120", config.Host, config.Port)
}

func runChecks(t *testing.T, d database, levels ...sql.IsolationLevel) {
	d.inBothModes(t, func(t *testing.T, d database) {
		levels := levels
		if d.single && d.dialect == fence.MySQL { // its checks take long
			if levels == nil {
				testsize.LongOnly(t)
			}
			levels = testsize.Pick([]sql.IsolationLevel{sql.LevelReadCommitted}, levels)
		}
		for _, d.level = range append(levels, sql.LevelDefault) {
			for _, check := range checks {
				if check.eachLevel || d.level == sql.LevelDefault {
					t.Run(check.name+"/"+d.level.String(), func(t *testing.T) { check.run(t, d.open(t)) })
				}
			}
		}
	})
}

// recovered returns the error with which fn returns or panics.
func recovered(fn func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = value.(error)
		}
	}()
	return fn()
}

func checkEveryOutcomeFences(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	for i, outcome := range []struct {
		fn   func(*sql.Tx) error
		want error
	}{
		{order(1), nil},
		{nothing, nil},
		{orderAndFail, errWork},
		{func(tx *sql.Tx) error { panic(orderAndFail(tx)) }, errWork},
		{func(*sql.Tx) error { return fence.ErrStale }, fence.ErrStale},
		{func(*sql.Tx) error { return driver.ErrBadConn }, driver.ErrBadConn},
		{func(tx *sql.Tx) error { defer cancel(); return order(1)(tx) }, context.Canceled},
	} {
		token, calls := realToken+int64(i), 0
		wantErr(t, recovered(func() error {
			return s.Tx(ctx, "a", token, func(tx *sql.Tx) error { calls++; return outcome.fn(tx) })
		}), outcome.want)
		if s.single && outcome.want != nil && calls == 1 {
			continue // the rollback may have forgotten the token
		}
		err := s.Tx(s.ctx, "a", token-1, s.never)
		stale, ok := errors.AsType[*fence.StaleError](err)
		if calls != 1 || !ok || *stale != (fence.StaleError{Resource: "a", Token: token - 1, Greatest: token}) {
			t.Errorf("outcome %d: %d calls, and the old holder gets %v", i, calls, err)
		}
	}
	must(t, s.Tx(s.ctx, "a", math.MaxInt64, nothing))
	s.wantRows("orders", 1)
}

// checkInterleavedHolders has each holder count the orders, and place the next one in another
// transaction. If an older holder commits in between, a number occurs twice.
func checkInterleavedHolders(t *testing.T, s *shop) {
	var committed atomic.Int64
	var holders sync.WaitGroup
	random := testsize.Rand(t)
	for i := range int64(testsize.Pick(16, 500)) {
		token, steps, outcome := realToken+i, random.IntN(4), []error{nil, errWork}[random.IntN(2)]
		if s.single {
			outcome = nil // a read counts only if it commits
		}
		pause := time.Duration(random.Int64N(int64(60 * time.Millisecond)))
		lease, expire := context.WithCancel(s.ctx)
		step := func() { // at one of these, the holder freezes and the next one starts
			if steps--; steps == -1 {
				expire()
				time.Sleep(pause)
			}
		}
		holders.Go(func() {
			defer expire()
			var n int64
			step()
			err := s.Tx(s.ctx, "a", token, func(tx *sql.Tx) error {
				wantErr(t, tx.QueryRow("SELECT count(*) FROM orders").Scan(&n), nil)
				step()
				return outcome
			})
			if step(); err == outcome {
				err = s.Tx(s.ctx, "a", token, func(tx *sql.Tx) error { step(); return order(n)(tx) })
			}
			if err == nil {
				committed.Add(1)
			} else {
				wantErr(t, err, fence.ErrStale)
			}
		})
		<-lease.Done()
	}
	holders.Wait()
	s.wantRows("orders", committed.Load())
	if distinct := s.number("SELECT count(DISTINCT n) FROM orders"); distinct != committed.Load() || distinct == 0 {
		t.Errorf("%d orders have %d numbers", committed.Load(), distinct)
	}
}

// checkChangeBeforeBegin changes the stored token after Tx has read it without a lock.
func checkChangeBeforeBegin(t *testing.T, s *shop) {
	network := &faulty{inner: s.pool.Driver(), source: s.source}
	pool := sql.OpenDB(network)
	defer pool.Close()
	slow := s.newDB(pool, fence.WithIsolation(s.level))
	for _, token := range []int64{1, 2} { // a new token, and then the stored one
		network.beforeBegin = func() { must(t, s.Tx(s.ctx, "a", token+1, nothing)) }
		wantErr(t, slow.Tx(s.ctx, "a", token, s.never), fence.ErrStale)
	}
	network.beforeBegin = func() { s.exec("DELETE FROM raftlock_fences") }
	must(t, slow.Tx(s.ctx, "a", 3, nothing))
	wantErr(t, s.Tx(s.ctx, "a", 2, s.never), fence.ErrStale)

	must(t, s.Tx(s.ctx, "b", 3, nothing))
	network.beforeBegin = func() { must(t, s.Tx(s.ctx, "b", 4, nothing)) }
	wantErr(t, slow.And("b").Tx(s.ctx, "a", 3, s.never), fence.ErrStale)

	many := lockNames("c", 20)
	must(t, s.And(many...).Tx(s.ctx, "c", 5, nothing))
	network.beforeBegin = func() { must(t, s.Tx(s.ctx, many[7], 6, nothing)) }
	wantErr(t, slow.And(many...).Tx(s.ctx, "c", 5, s.never), fence.ErrStale)
}

func checkSeveralNames(t *testing.T, s *shop) {
	names := []string{"a", "b", "c"}
	inParallel(func(i int) { // overlapping sets, in a cycle
		if err := s.And(names[(i+1)%3]).Tx(s.ctx, names[i%3], int64(i+1), nothing); err != nil {
			wantErr(t, err, fence.ErrStale)
		}
	})
	s.pool.SetMaxOpenConns(1)
	_, err := s.And("c", "b").And("a").Once(s.ctx, "b", realToken, monday, nothing)
	must(t, err)
	for _, name := range names {
		wantErr(t, s.Tx(s.ctx, name, realToken-1, s.never), fence.ErrStale)
		s.wantOnce(name, realToken+1, monday, name != "b")
	}
	must(t, s.Tx(s.ctx, "d", 1, nothing)) // And has not changed s
}

// checkSuccessorWaits also checks that the old holder cannot starve its successor with further transactions.
func checkSuccessorWaits(t *testing.T, s *shop) {
	s.needsServer()
	waiters := s.lockWaits()
	s.await("SELECT 1 - (" + waiters + ")") // MySQL's count is cached
	must(t, s.Tx(s.ctx, "b", 1, nothing))
	thaw := s.freeze(s.DB, "b", 1)
	next, late, seen := make(chan error, 1), make(chan error, 1), 0
	go func() {
		next <- s.Tx(s.ctx, "b", 2, func(tx *sql.Tx) error { return tx.QueryRow("SELECT count(*) FROM orders").Scan(&seen) })
	}()
	s.await(waiters)
	go func() { late <- s.Tx(s.ctx, "b", 1, s.never) }()
	s.await(waiters + " - 1")
	for _, neighbour := range []string{"a", "c"} {
		must(t, s.Tx(s.ctx, neighbour, 3, nothing))
	}
	hurried, cancel := context.WithTimeout(s.ctx, 20*time.Millisecond)
	defer cancel()
	wantErr(t, s.Tx(hurried, "b", 2, s.never), context.DeadlineExceeded)
	must(t, thaw())
	wantErr(t, <-late, fence.ErrStale)
	if err := <-next; err != nil || seen != 1 {
		t.Errorf("the successor sees %d orders: %v", seen, err)
	}
}

// checkParallel lets no worker commit until all are inside their transactions. They all bring a new token.
func checkParallel(t *testing.T, s *shop) {
	s.needsServer()
	const rounds = 6
	for round := range int64(rounds) {
		if s.single && round%2 == 0 { // a token is shared only after its commit
			must(t, s.Tx(s.ctx, "one", round+1, nothing))
		}
		var inside atomic.Int64
		all := make(chan struct{})
		meet := func(tx *sql.Tx) error {
			if inside.Add(1) == workers {
				close(all)
			}
			select {
			case <-all:
			case <-s.ctx.Done():
			}
			return order(1)(tx)
		}
		inParallel(func(i int) {
			name := []string{"one", fmt.Sprint("many", i)}[round%2]
			if i%2 == 0 {
				wantErr(t, s.with().Tx(s.ctx, name, round+1, meet), nil)
				return
			}
			_, err := s.with().Once(s.ctx, name, round+1, monday.AddDate(int(round), 0, i), meet)
			wantErr(t, err, nil)
		})
	}
	s.wantRows("orders", rounds*workers)
}

func checkOnce(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	if ran, err := s.Once(s.ctx, "a", 1, monday, orderAndFail); ran || !errors.Is(err, errWork) {
		t.Errorf("a failed run: %v, %v", ran, err)
	}
	s.wantOnce("a", 1, monday, true)
	_, err := s.Once(s.ctx, "a", 1, monday, s.never)
	wantErr(t, err, fence.ErrSecondCall)
	s.wantOnce("a", 2, monday.In(time.FixedZone("", 3600)), false)
	_, err = s.Once(s.ctx, "a", 1, monday.Add(time.Hour), s.never)
	wantErr(t, err, fence.ErrStale) // a skipped run fences too
	s.wantOnce("a", 2, monday.Add(1), true)
	s.wantOnce("a", 2, time.Unix(0, 0), true)
	s.wantOnce("b", 1, monday, true)
	s.wantRows("orders", 4)
}

func checkFrozenHolder(t *testing.T, s *shop) {
	s.needsServer()
	const timeout = 2 * time.Second
	db := s.with(fence.WithIdleTimeout(timeout))
	alone, overtaken := s.freeze(db, "alone", 1), s.freeze(db, "a", 1)
	must(t, db.Tx(s.ctx, "busy", 1, func(tx *sql.Tx) error { // longer than the timeout, but not idle
		_, err := tx.Exec(map[fence.Dialect]string{fence.PostgreSQL: "SELECT pg_sleep(2.1)", fence.MySQL: "SELECT sleep(2.1)"}[s.dialect])
		return err
	}))
	must(t, s.Tx(s.ctx, "a", 2, nothing))
	wantErr(t, overtaken(), fence.ErrStale)
	if s.dialect == fence.PostgreSQL { // both wait for the timeout
		s.await("SELECT 1 - count(*) FROM pg_locks WHERE locktype = 'advisory'")
	} else {
		s.exec("UPDATE raftlock_fences SET token = token WHERE name = 'alone'")
	}
	wantText(t, alone(), "WithIdleTimeout")
	s.wantRows("orders", 0)
}

func checkSession(t *testing.T, s *shop) {
	s.needsServer()
	s.pool.SetMaxOpenConns(1)
	get, set := "SELECT @@wait_timeout", "SET wait_timeout = %d"
	if s.dialect == fence.PostgreSQL {
		get = "SELECT setting::int / 1000 FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"
		set = "SET idle_in_transaction_session_timeout = '%ds'"
	}
	standard, initial := s.newDB(s.pool), s.number(get)
	for i, c := range []struct {
		db              *fence.DB
		outside, inside int64
		outcome         error
	}{
		{standard, 600, 30, nil},
		{standard, 600, 30, errWork},
		{standard, 20, 20, nil},
		{s.with(fence.WithIdleTimeout(0)), 600, 600, nil},
		{standard, initial, 30, context.Canceled},
	} {
		s.exec(fmt.Sprintf(set, c.outside))
		var inside int64
		ctx, cancel := context.WithCancel(s.ctx)
		wantErr(t, c.db.Tx(ctx, "a", int64(i+1), func(tx *sql.Tx) error {
			if must(t, tx.QueryRow(get).Scan(&inside)); c.outcome == context.Canceled {
				cancel()
			}
			return c.outcome
		}), c.outcome)
		cancel()
		if after := s.number(get); inside != c.inside || after != c.outside {
			t.Errorf("case %d: the timeout is %d s in the transaction, and %d s afterwards", i, inside, after)
		}
	}
	if s.dialect == fence.PostgreSQL {
		var level string
		err := s.with(fence.WithIsolation(sql.LevelRepeatableRead)).Tx(s.ctx, "b", 1, func(tx *sql.Tx) error {
			return tx.QueryRow("SHOW transaction_isolation").Scan(&level)
		})
		if err != nil || level != "repeatable read" {
			t.Errorf("the level is %q: %v", level, err)
		}
	}
}

func checkRaw(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	insert := func(conn any) error {
		_, err := conn.(driver.ExecerContext).ExecContext(s.ctx, "INSERT INTO orders VALUES (1)", nil)
		return err
	}
	fail := func(conn any) error { return errors.Join(insert(conn), driver.ErrBadConn) }
	must(t, s.RawTx(s.ctx, "a", 2, func(any) error { return nil }))
	wantErr(t, s.RawTx(s.ctx, "a", 2, fail), driver.ErrBadConn)
	wantErr(t, recovered(func() error { return s.RawTx(s.ctx, "a", 2, func(conn any) error { panic(fail(conn)) }) }), driver.ErrBadConn)
	wantErr(t, s.RawTx(s.ctx, "a", 1, insert), fence.ErrStale)
	for retry := range int64(2) {
		_, err := s.RawOnce(s.ctx, "a", 3+retry, monday, insert)
		must(t, err)
	}
	s.wantRows("orders", 1)
}

// checkRawAfterRollback ends the context after the last of DB's own statements. Unlike a
// sql.Tx, the driver's connection still accepts statements after the rollback.
func checkRawAfterRollback(t *testing.T, s *shop) {
	must(t, s.Tx(s.ctx, "a", 1, nothing))
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	pool := sql.OpenDB(&faulty{inner: s.pool.Driver(), source: s.source, afterGuard: cancel})
	defer pool.Close()
	_, err := s.newDB(pool).RawOnce(ctx, "a", 1, monday, func(any) error { return s.never(nil) })
	wantErr(t, err, context.Canceled)
	s.wantOnce("a", 1, monday, true)
}

func checkNames(t *testing.T, s *shop) {
	long := strings.Repeat("x", 255)
	for i, name := range []string{"a", "A", "a ", "a  ", "ä", "a\u0308", "1", "01", "1.0", "🔒", "🔑", `\x61`, `'; DROP TABLE orders; --\`, "?$1%", long + "a", long + "b"} {
		s.wantOnce(name, realToken-int64(i), monday, true) // stale if it shared a row with an earlier name
		wantErr(t, s.Tx(s.ctx, name, 1, s.never), fence.ErrStale)
	}
}

func checkWrongSetup(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	tryDialects := func() {
		for _, dialect := range []fence.Dialect{fence.PostgreSQL, fence.MySQL, fence.SQLite} {
			if wrong := fence.NewDB(s.pool, dialect); dialect != s.dialect {
				wantText(t, wrong.CreateTable(s.ctx), "is not "+dialect.String())
				wantText(t, wrong.Tx(s.ctx, "a", 1, s.never), "is not "+dialect.String())
			}
		}
	}
	tryDialects()
	s.wantRows("raftlock_fences", 0)
	s.dropFences()
	tryDialects()
	wantText(t, s.Tx(s.ctx, "a", 1, s.never), "call CreateTable")
	wantText(t, s.with(fence.WithTable("orders")).CreateTable(s.ctx), "columns of table orders")
}

func checkCreateTable(t *testing.T, s *shop) {
	for range 3 {
		s.dropFences()
		inParallel(func(int) { wantErr(t, s.CreateTable(s.ctx), nil) })
	}
	must(t, s.Tx(s.ctx, "a", 3, nothing))
	schema := map[fence.Dialect]string{fence.PostgreSQL: "public", fence.MySQL: "shop", fence.SQLite: "main"}[s.dialect]
	for _, table := range []string{"Order", schema + "." + strings.Repeat("t", 58)} {
		db := s.with(fence.WithTable(table))
		must(t, db.CreateTable(s.ctx))
		_, err := db.Once(s.ctx, "a", 2, monday, nothing)
		must(t, err)
		wantErr(t, db.Tx(s.ctx, "a", 1, s.never), fence.ErrStale)
	}
}

func checkNoRightToCreate(t *testing.T, s *shop) {
	s.needsServer()
	user, source := "service@localhost", strings.Replace(s.source, "root@", "service@", 1)
	if s.dialect == fence.PostgreSQL {
		user, source = "service", s.source+" user=service"
		s.exec("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	}
	s.exec("DROP USER IF EXISTS "+user, "CREATE USER "+user,
		"GRANT SELECT, INSERT, UPDATE ON raftlock_fences TO "+user, "GRANT SELECT, INSERT, UPDATE ON raftlock_fences_runs TO "+user)
	service := s.newDB(connect(t, s.driver, source))
	must(t, service.CreateTable(s.ctx))
	if ran, err := service.Once(s.ctx, "a", 1, monday, nothing); !ran || err != nil {
		t.Errorf("Once = %v, %v", ran, err)
	}
	if s.dialect == fence.PostgreSQL {
		s.exec("REVOKE SELECT ON raftlock_fences_runs FROM " + user)
		wantText(t, service.CreateTable(s.ctx), "grant this role SELECT")
	}
	s.exec("DROP TABLE raftlock_fences_runs")
	wantText(t, service.CreateTable(s.ctx), "denied")
}

// checkNoMultixacts overlaps transactions of one holder. With row locks, each would add a multixact.
func checkNoMultixacts(t *testing.T, s *shop) {
	s.needs(fence.PostgreSQL)
	next := func() int64 {
		s.exec("CHECKPOINT")
		return s.number("SELECT next_multixact_id::text::bigint FROM pg_control_checkpoint()")
	}
	must(t, s.Tx(s.ctx, "a", 1, nothing))
	before := next()
	for range workers {
		defer s.freeze(s.DB, "a", 1)()
	}
	if used := next() - before; used != 0 {
		t.Errorf("%d transactions have used %d multixacts", workers, used)
	}
}

func checkFixture(t *testing.T, s *shop) {
	for _, release := range []string{"tables-version1", "73c13c20", "a8afdbf4", "069c91ee", "9d71957a"} {
		s.restoreFences(release)
		fenced := s.with()
		must(t, fenced.CreateTable(s.ctx))
		wantErr(t, fenced.Tx(s.ctx, "report", realToken-1, s.never), fence.ErrStale)
		repeated, err := fenced.Once(s.ctx, "report", realToken, monday, s.never)
		must(t, err)
		if ran, err := fenced.Once(s.ctx, "report", realToken+1, monday.Add(time.Hour), nothing); repeated || !ran {
			t.Errorf("%s: the stored run is repeated: %t; the next one runs: %t, %v", release, repeated, ran, err)
		}
	}
}

// restoreFences replaces the tables with those of a release, in which "report" has realToken, and has run on Monday.
func (s *shop) restoreFences(release string) {
	s.dropFences()
	s.runScript(release + "/" + strings.ToLower(s.dialect.String()))
	s.runScript("tables-version1/rows")
}

func (s *shop) runScript(fixture string) {
	script, err := os.ReadFile("../../fence/testdata/" + fixture + ".sql")
	must(s.t, err)
	s.exec(strings.Split(strings.TrimSpace(string(script)), "\n")...)
}
