package stores_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/fence"
)

// tracing records the text of each statement, as a tracer does. It is for one goroutine.
type tracing struct {
	*faulty
	texts map[string]bool
}

func (r tracing) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := r.faulty.Connect(ctx)
	return tracingConn{conn.(faultyConn), r.texts}, err
}

// tracingConn has no QueryContext, so each query is prepared.
type tracingConn struct {
	faultyConn
	texts map[string]bool
}

func (c tracingConn) Prepare(query string) (driver.Stmt, error) {
	c.texts[query] = true
	return c.faultyConn.Prepare(query)
}

func (c tracingConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	c.texts[query] = true
	return c.faultyConn.ExecContext(ctx, query, args)
}

// checkNamesAreArguments does the same work under different names. If the texts are equal, no encoding of a name is in them.
func checkNamesAreArguments(t *testing.T, s *shop) {
	textsFor := func(name string) map[string]bool {
		tracer := tracing{&faulty{inner: s.pool.Driver(), source: s.source}, map[string]bool{}}
		pool := sql.OpenDB(tracer)
		defer pool.Close()
		ctx := context.WithoutCancel(s.ctx) // MySQL's texts have the time until the deadline
		db := s.newDB(pool, fence.WithIsolation(s.level))
		for i, db := range []*fence.DB{db, db.And(name + "/ä")} {
			token := int64(10*i + 1)
			for range 2 { // a new token and a known one, and so for the due time
				must(t, db.Tx(ctx, name, token, nothing))
				must(t, checked(pool, db, sql.LevelDefault)(ctx, name, token, nothing))
			}
			for _, want := range []error{nil, fence.ErrSecondCall} {
				_, err := db.Once(ctx, name, token+1, monday.AddDate(0, 0, i), nothing)
				wantErr(t, err, want)
			}
			wantErr(t, db.Tx(ctx, name, token, s.never), fence.ErrStale)
		}
		if s.dialect != fence.SQLite { // a new token waits for an earlier holder
			thaw := s.freeze(s.DB, name, 20)
			successor := s.background(func() error { return db.Tx(ctx, name, 21, nothing) })
			s.await(s.lockWaits())
			must(t, thaw())
			must(t, successor())
		}
		return tracer.texts
	}
	one := textsFor("ada@example.com")
	if len(one) == 0 {
		t.Fatal("no statement was traced")
	}
	// A run may miss the statements of a wait, because the server's list of waits can be out of date.
	for i := 0; i < 5 && len(one) > 0; i++ {
		if i > 0 && s.dialect == fence.MySQL { // each look at that list keeps it for another 100 ms
			s.await(strings.Replace(s.lockWaits(), "SELECT", "SELECT 1 -", 1))
		}
		other := textsFor(fmt.Sprintf("zoë%d@example.org", i))
		maps.DeleteFunc(one, func(text string, _ bool) bool { return other[text] })
	}
	if len(one) > 0 {
		t.Errorf("these texts depend on the name: %v", one)
	}
}
