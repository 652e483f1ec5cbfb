package stores_test

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/fence"
)

// countingConn counts round trips, because pgx sends each request with one write.
type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// countedPool returns a pool of one connection, and a counter of its round trips, or of its statements in MySQL.
func (s *shop) countedPool() (pool *sql.DB, sent func() int64) {
	if s.dialect == fence.MySQL {
		pool = s.mysqlPool("autocommit=1")
		var own int64
		return pool, func() (n int64) {
			must(s.t, pool.QueryRow("SHOW SESSION STATUS LIKE 'Questions'").Scan(new(string), &n))
			own++
			return n - own
		}
	}
	config, err := pgx.ParseConfig(s.source)
	must(s.t, err)
	writes, dial := new(atomic.Int64), config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return countingConn{conn, writes}, err
	}
	pool = stdlib.OpenDB(*config, stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
	pool.SetMaxOpenConns(1)
	s.t.Cleanup(func() { must(s.t, pool.Close()) })
	return pool, writes.Load
}

// checkRoundTrips counts what each way adds to the same transaction without fencing.
func checkRoundTrips(t *testing.T, s *shop) {
	if s.needsServer(); s.driver == "postgres" {
		t.Skip("counts with pgx; see checkSerializableByDefault")
	}
	pool, sent := s.countedPool()
	db, due, token := s.newDB(pool, fence.WithIsolation(s.level)), monday, realToken
	ways := map[string]txFunc{
		"Tx": db.Tx,
		"Once": func(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error {
			due = due.Add(1)
			_, err := db.Once(ctx, name, token, due, fn)
			return err
		},
		"Check": checked(pool, db, s.level),
		"CheckPgx": func(ctx context.Context, name string, token int64, _ func(*sql.Tx) error) error {
			conn, err := pool.Conn(ctx)
			must(t, err)
			defer conn.Close()
			return conn.Raw(func(driverConn any) error {
				return pgx.BeginFunc(ctx, driverConn.(*stdlib.Conn).Conn(), func(tx pgx.Tx) error { return fence.CheckPgx(ctx, db, tx, name, token) })
			})
		},
	}
	count := func(inTx txFunc) int64 {
		before := sent()
		must(t, inTx(s.ctx, "a", token, nothing))
		return sent() - before
	}
	count(unfenced(pool)) // connects
	plain := count(unfenced(pool))
	for way, want := range s.extraRoundTrips() {
		var got [2]int64
		for range 2 { // the first round prepares the statements
			token++
			got = [2]int64{count(ways[way]) - plain, count(ways[way]) - plain}
		}
		if got != want {
			t.Errorf("%s adds %d with a new token and %d with a known one, want %d", way, got[0], got[1], want)
		}
	}
}

// extraRoundTrips returns those for a new token, and for a known one.
func (s *shop) extraRoundTrips() map[string][2]int64 {
	switch {
	case s.dialect == fence.MySQL && s.level != sql.LevelDefault: // the driver sets the level in a statement
		return map[string][2]int64{"Tx": {8, 7}, "Once": {11, 10}}
	case s.dialect == fence.MySQL:
		return map[string][2]int64{"Tx": {7, 6}, "Once": {10, 9}}
	case s.single && s.hasFixedSnapshot():
		return map[string][2]int64{"Tx": {4, 3}, "Once": {4, 3}}
	case s.single:
		return map[string][2]int64{"Tx": {3, 3}, "Once": {3, 3}}
	case s.hasFixedSnapshot():
		return map[string][2]int64{"Tx": {4, 4}, "Once": {4, 4}}
	}
	return map[string][2]int64{"Tx": {4, 4}, "Once": {4, 4}, "Check": {2, 2}, "CheckPgx": {2, 2}}
}

// checkSerializableByDefault has a connection on which the first attempt must not store the token.
func checkSerializableByDefault(t *testing.T, s *shop) {
	s.needs(fence.PostgreSQL)
	pool, sent := s.countedPool()
	_, err := pool.Exec("SET default_transaction_isolation = serializable")
	must(t, err)
	db := s.newDB(pool, fence.WithIsolation(sql.LevelSerializable))
	must(t, db.Tx(s.ctx, "a", 1, nothing))
	before := sent()
	must(t, db.Tx(s.ctx, "a", 2, nothing))
	if extra := sent() - before - 2; extra != 9 {
		t.Errorf("a new token adds %d round trips, want 9", extra)
	}
}

// checkWhoStoresTheToken looks at the token from outside, while the work runs and after it has failed.
func checkWhoStoresTheToken(t *testing.T, s *shop) {
	must(t, s.Tx(s.ctx, "a", 1, nothing))
	want := int64(2)
	if s.single && !s.hasFixedSnapshot() {
		want = 1
	}
	outside := connect(t, s.driver, s.source)
	wantStored := func(want int64) {
		var got int64
		if must(t, outside.QueryRow("SELECT token FROM raftlock_fences WHERE name = 'a'").Scan(&got)); got != want {
			t.Errorf("the stored token is %d, want %d", got, want)
		}
	}
	wantErr(t, s.Tx(s.ctx, "a", 2, func(tx *sql.Tx) error { wantStored(want); return orderAndFail(tx) }), errWork)
	wantStored(want)
	must(t, s.Tx(s.ctx, "a", 2, order(1)))
	wantStored(2)
	wantErr(t, s.Tx(s.ctx, "a", 1, s.never), fence.ErrStale)
}

// checkNewNames gives each request a lock of its own, with consecutive names, as for new orders.
func checkNewNames(t *testing.T, s *shop) {
	// The rows must fit into one page of InnoDB, which holds those of 142 names. A page split turns a neighbour's
	// lock on its row into a gap lock, and a call that meets this rightly queues.
	const requests = 120
	var last atomic.Int64
	inParallel(func(int) {
		for n := last.Add(1); n <= requests; n = last.Add(1) {
			wantErr(t, s.Tx(s.ctx, fmt.Sprint("order/", 1000+n), n, nothing), nil)
		}
	})
	s.wantRows("raftlock_fences WHERE token > 0", requests)
	s.wantRows("raftlock_fences_runs", 0) // in MySQL, a call that has met a deadlock or a lock queues on a row of this table
}

// checkRememberedToken changes the token after a DB has committed it.
func checkRememberedToken(t *testing.T, s *shop) {
	must(t, s.Tx(s.ctx, "a", 2, nothing))
	s.exec("UPDATE raftlock_fences SET token = 0")
	must(t, s.And("b").Tx(s.ctx, "a", 2, nothing))
	s.wantRows("raftlock_fences WHERE token = 2", 2)
	must(t, s.with().Tx(s.ctx, "b", 3, nothing))
	wantErr(t, s.And("b").Tx(s.ctx, "a", 2, s.never), fence.ErrStale)
	_, err := s.And("b").Once(s.ctx, "a", 2, monday, s.never)
	wantErr(t, err, fence.ErrStale)
	must(t, s.with().Tx(s.ctx, "a", 3, nothing))
	wantErr(t, s.Tx(s.ctx, "a", 2, s.never), fence.ErrStale)
}

// checkNamesInOtherEncodings checks that a name in a setting is the same as in a parameter.
func checkNamesInOtherEncodings(t *testing.T, s *shop) {
	s.needs(fence.PostgreSQL)
	s.exec("DROP DATABASE IF EXISTS latin WITH (FORCE)", "CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0")
	for i, encoding := range []string{"UTF8", "LATIN1"} {
		pool := connect(t, "pgx", s.source+" dbname=latin standard_conforming_strings=off client_encoding="+encoding)
		db, token := s.newDB(pool), int64(2*i+1)
		must(t, db.CreateTable(s.ctx))
		for _, name := range []string{"ä", `\'; --`} {
			must(t, db.Tx(s.ctx, name, token+1, nothing))
			wantErr(t, checked(pool, db, sql.LevelReadCommitted)(s.ctx, name, token, s.never), fence.ErrStale)
			must(t, checked(pool, db, sql.LevelReadCommitted)(s.ctx, name, token+2, nothing))
			wantErr(t, db.Tx(s.ctx, name, token+1, s.never), fence.ErrStale)
		}
	}
}
