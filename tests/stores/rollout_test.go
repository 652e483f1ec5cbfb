package stores_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	first "github.com/raftlock/raftlock/tests/stores/testdata/fence-30c7e726"
	second "github.com/raftlock/raftlock/tests/stores/testdata/fence-d219bbd2"
)

// releasedDB is what the DB of each release has.
type releasedDB interface {
	CreateTable(context.Context) error
	Tx(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error
	Once(ctx context.Context, name string, token int64, due time.Time, fn func(*sql.Tx) error) (bool, error)
}

// checkRollout has each released DB and today's take over from each other.
func checkRollout(t *testing.T, s *shop) {
	if s.dialect != fence.MySQL || !s.single || testsize.Long() { // it takes seconds there
		checkRolloutFrom(t, s, first.NewDB(s.pool, first.Dialect(s.dialect), first.WithIsolation(s.level), first.WithIdleTimeout(time.Hour)), first.ErrStale)
		s = s.open(t)
	}
	old := second.NewDB(s.pool, second.Dialect(s.dialect), second.WithIsolation(s.level), second.WithIdleTimeout(time.Hour))
	checkRolloutFrom(t, s, old, second.ErrStale)
	if s.dialect != fence.SQLite && !s.hasFixedSnapshot() {
		s.wantHandover(checked(s.pool, old, s.level), s.Tx, "c", 10)
		s.wantHandover(s.Tx, checked(s.pool, old, s.level), "c", 12)
	}
}

func checkRolloutFrom(t *testing.T, s *shop, old releasedDB, errStale error) {
	must(t, old.CreateTable(s.ctx))
	wantOldOnce := func(token int64, due time.Time, want bool) {
		t.Helper()
		if ran, err := old.Once(s.ctx, "job", token, due, nothing); ran != want || err != nil {
			t.Errorf("the released Once(%v) = %v, %v; want %v", due, ran, err, want)
		}
	}
	wantOldOnce(1, monday, true)
	s.wantOnce("job", 2, monday, false)
	wantErr(t, old.Tx(s.ctx, "job", 1, s.never), errStale)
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
	thaw, successor := s.freezeIn(old.Tx, "b", 8), s.newDB(pool)
	s.wantBlocked(successor.Tx, "b", 9)
	must(t, thaw())
	must(t, successor.Tx(s.ctx, "b", 9, nothing))
}
