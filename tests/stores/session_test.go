package stores_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/fence"
)

// mysqlPool returns a pool of one connection, with a further parameter.
func (s *shop) mysqlPool(parameter string) *sql.DB {
	separator := "?"
	if strings.Contains(s.source, "?") {
		separator = "&"
	}
	pool := connect(s.t, s.driver, s.source+separator+parameter)
	pool.SetMaxOpenConns(1)
	return pool
}

func checkAutocommitOff(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	pool := s.mysqlPool("autocommit=0")
	db := s.newDB(pool, fence.WithIsolation(sql.LevelRepeatableRead))
	wantNoTransaction := func() {
		t.Helper()
		var autocommit bool
		if must(t, pool.QueryRow("SELECT @@autocommit").Scan(&autocommit)); autocommit {
			t.Error("autocommit was left on")
		}
		_, err := pool.Exec("SET TRANSACTION ISOLATION LEVEL READ COMMITTED") // fails in a transaction
		must(t, err)
	}
	must(t, db.CreateTable(s.ctx))
	wantNoTransaction()
	for token := range int64(2) {
		must(t, pool.QueryRow("SELECT count(*) FROM orders").Scan(new(int))) // the service leaves a transaction open
		must(t, db.Tx(s.ctx, "a", token+1, order(1)))
	}
	wantErr(t, db.Tx(s.ctx, "a", 2, orderAndFail), errWork)
	wantErr(t, db.Tx(s.ctx, "a", 1, s.never), fence.ErrStale)
	wantNoTransaction()
	s.wantRows("orders", 2)
}

// checkMySQLSession checks that the service gets its connection back as it was.
func checkMySQLSession(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	pool := s.mysqlPool("innodb_lock_wait_timeout=3600&net_read_timeout=100")
	state := func() (text string) {
		must(t, pool.QueryRow("SELECT concat_ws(' ', connection_id(), @@autocommit, @@wait_timeout, @@net_read_timeout, @@net_write_timeout, @@innodb_lock_wait_timeout)").Scan(&text))
		return text
	}
	db, before := s.newDB(pool), state()
	for i, fn := range []func(*sql.Tx) error{order(1), orderAndFail, execute("COMMIT"), (*sql.Tx).Rollback} {
		_ = db.Tx(s.ctx, "a", int64(i+1), fn) // other tests check the errors
		if after := state(); after != before {
			t.Errorf("case %d: the session was %q, and is %q", i, before, after)
		}
		_, err := pool.Exec("INSERT INTO orders VALUES (2)") // it is not read-only
		must(t, err)
	}
	s.wantRows("orders WHERE n = 2", 4)
}

// fill gives the pool more idle connections than Tx makes attempts.
func (s *shop) fill(pool *sql.DB) {
	conns := make([]*sql.Conn, 40)
	pool.SetMaxIdleConns(len(conns))
	for i := range conns {
		var err error
		conns[i], err = pool.Conn(s.ctx)
		must(s.t, err)
	}
	for _, conn := range conns {
		must(s.t, conn.Close())
	}
}

// checkDeadConnections has a pool as after a restart of the server.
// lib/pq does not test a connection before it is used.
func checkDeadConnections(t *testing.T, s *shop) {
	s.needs(fence.PostgreSQL)
	pool := connect(t, s.driver, s.source+" application_name=dead")
	s.fill(pool)
	const sessions = " FROM pg_stat_activity WHERE application_name = 'dead'"
	s.exec("SELECT pg_terminate_backend(pid)" + sessions)
	s.await("SELECT 1 - count(*)" + sessions)
	must(t, s.newDB(pool).Tx(s.ctx, "a", 1, nothing))
}
