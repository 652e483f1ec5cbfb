package sqlrow_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
	released "github.com/raftlock/raftlock/fence/sqlrow/testdata/fence-30c7e726"
)

// checkRollout has the released DB and today's take over from each other.
func checkRollout(t *testing.T, s *shop) {
	old := released.NewDB(s.pool, released.Dialect(s.dialect), released.WithIsolation(s.level), released.WithIdleTimeout(time.Hour))
	must(t, old.CreateTable(s.ctx))
	wantOldOnce := func(token int64, due time.Time, want bool) {
		t.Helper()
		if ran, err := old.Once(s.ctx, "job", token, due, nothing); ran != want || err != nil {
			t.Errorf("the released Once(%v) = %v, %v; want %v", due, ran, err, want)
		}
	}
	wantOldOnce(1, monday, true)
	s.wantOnce("job", 2, monday, false)
	wantErr(t, old.Tx(s.ctx, "job", 1, s.never), released.ErrStale)
	s.wantOnce("job", 2, monday.Add(1), true)
	wantOldOnce(3, monday.Add(1), false)
	wantErr(t, s.Tx(s.ctx, "job", 2, s.never), fence.ErrStale)
	if s.dialect == fence.SQLite {
		return
	}
	s.wantHandover(old.Tx, s.Tx, "a", 1)
	s.wantHandover(s.Tx, old.Tx, "a", 3)
	own := checked(s.pool, s.DB, s.level)
	s.wantHandover(own, old.Tx, "a", 4)
	if !s.hasFixedSnapshot() {
		s.wantHandover(old.Tx, own, "a", 6)
	}

	// With a pool of one, the successor polls instead of waiting in the database.
	pool := connect(t, s.driver, s.source)
	pool.SetMaxOpenConns(1)
	thaw, successor := s.freezeIn(old.Tx, "b", 8), fence.NewDB(pool, s.dialect)
	s.wantBlocked(successor.Tx, "b", 9)
	must(t, thaw())
	must(t, successor.Tx(s.ctx, "b", 9, nothing))
}
