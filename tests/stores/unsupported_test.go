package stores_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/fence"
)

// disguised makes a server pass for another product, by changing the question for its version.
type disguised struct {
	*faulty
	replacer *strings.Replacer
}

func (d disguised) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := d.faulty.Connect(ctx)
	return disguisedConn{conn.(faultyConn), d.replacer}, err
}

// disguisedConn has no QueryContext, so each query is prepared.
type disguisedConn struct {
	faultyConn
	replacer *strings.Replacer
}

func (c disguisedConn) Prepare(query string) (driver.Stmt, error) {
	return c.faultyConn.Prepare(c.replacer.Replace(query))
}

func checkUnsupportedServer(t *testing.T, s *shop) {
	s.needsServer()
	answers := map[string]string{
		"YugabyteDB":  "'PostgreSQL 15.12-YB-2025.1.0.0-b0 on x86_64-pc-linux-gnu'",
		"CockroachDB": "'CockroachDB CCL v25.2.0'",
	}
	question, rest := "version()", ""
	if s.dialect == fence.MySQL {
		answers = map[string]string{
			"TiDB":              "SELECT 'version', '8.0.11-TiDB-v8.5.0'",
			"TiDB,":             "SELECT 'tidb_enable_noop_functions', 'ON'",
			"Vitess":            "SELECT 'version', '8.0.40-Vitess'",
			"NDB":               "SELECT 'version', '8.4.3-cluster'",
			"several primaries": "SELECT 'group_replication_single_primary_mode', 'OFF' UNION SELECT 'group_replication_group_name', 'a'",
		}
		question, rest = "SHOW SESSION VARIABLES", " -- "
	}
	for product, answer := range answers {
		pool := sql.OpenDB(disguised{&faulty{inner: s.pool.Driver(), source: s.source}, strings.NewReplacer(question, answer+rest)})
		s.wantRefusal(pool, s.newDB(pool), product)
		wantText(t, s.loadArbiter(pool), product)
		must(t, pool.Close())
	}
	s.wantRows("raftlock_fences", 0)
}

func (s *shop) wantRefusal(pool *sql.DB, db *fence.DB, text string) {
	s.t.Helper()
	wantText(s.t, db.CreateTable(s.ctx), text)
	wantText(s.t, db.Tx(s.ctx, "a", 1, s.never), text)
	wantText(s.t, db.And(lockNames("a", 20)...).Tx(s.ctx, "a", 1, s.never), text)
	wantText(s.t, checked(pool, db, sql.LevelDefault)(s.ctx, "a", 1, s.never), text)
}

func (s *shop) loadArbiter(pool *sql.DB) error {
	store := arbiter.SQL(pool, s.dialect, "shop")
	defer store.(io.Closer).Close()
	_, _, err := store.Load(s.ctx)
	return err
}
