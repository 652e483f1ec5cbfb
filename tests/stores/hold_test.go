package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// holding is the context of a hold of those locks, with any token.
type holding struct {
	context.Context
	locks []string
}

func (c holding) Value(key any) any {
	if _, ok := key.(grantinfo.Key); ok {
		grant, _ := c.Context.Value(key).(grantinfo.Grant)
		grant.Locks = c.locks
		return grant
	}
	return c.Context.Value(key)
}

// lockNames have the characters that mean something in PostgreSQL's arrays.
func lockNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf(`%s/%05d {"ä\,'} `, prefix, i))
	}
	return names
}

func (s *shop) checkedByPgx(ctx context.Context, name string, token int64, _ func(*sql.Tx) error) error {
	conn, err := s.pool.Conn(ctx)
	must(s.t, err)
	defer conn.Close()
	return conn.Raw(func(driverConn any) error {
		return pgx.BeginFunc(ctx, driverConn.(*stdlib.Conn).Conn(), func(tx pgx.Tx) error { return fence.CheckPgx(ctx, s.DB, tx, name, token) })
	})
}

func checkAllLocksOfAHold(t *testing.T, s *shop) {
	ways := s.fencedWays()
	if s.driver == "pgx" && !s.hasFixedSnapshot() {
		ways["CheckPgx"] = s.checkedByPgx
	}
	for way, inTx := range ways {
		for _, n := range []int{2, 20} {
			locks := lockNames(fmt.Sprint(way, n), n)
			first, last, held := locks[0], locks[n-1], holding{s.ctx, locks}
			token := int64(100 * n) // the way "And" makes a name of it
			must(t, inTx(held, first, token, nothing))
			wantErr(t, s.Tx(s.ctx, last, token-1, s.never), fence.ErrStale)

			must(t, s.Tx(ofService{s.ctx, ""}, last, token+2, nothing))
			err := inTx(held, first, token+1, s.never)
			if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Resource != last {
				t.Errorf("%s of %d locks, after the loss of the last: %v", way, n, err)
			}
			must(t, inTx(held, first+"/row", token+1, nothing)) // no lock of the hold

			must(t, inTx(ofService{held, s.service + "a"}, first+"/other", token+3, nothing))
			locks[n-1] = first + "/other"
			wantErr(t, inTx(ofService{held, s.service + "b"}, first, token+4, s.never), fence.ErrOtherService)
		}
	}
}

// checkManyNamesWait has a hold of many names before and after a holder of one of them.
func checkManyNamesWait(t *testing.T, s *shop) {
	s.needsServer()
	locks := lockNames("a", 20)
	many, one := s.And(locks...), locks[7]
	neighbours := []string{"a", locks[3] + "x", "b"}
	must(t, s.Tx(s.ctx, neighbours[1], 1, nothing))
	must(t, many.Tx(s.ctx, one, 1, nothing))
	for i, turn := range [][2]*fence.DB{{many, s.DB}, {s.DB, many}, {many, many}} {
		token := int64(i + 1)
		s.await("SELECT 1 - (" + s.lockWaits() + ")") // MySQL's count is cached
		thaw := s.freeze(turn[0], one, token)
		for _, name := range neighbours {
			must(t, s.Tx(s.ctx, name, token+1, nothing))
		}
		var seen int64
		successor := s.background(func() error {
			return turn[1].Tx(s.ctx, one, token+1, func(tx *sql.Tx) error { return tx.QueryRow("SELECT count(*) FROM orders").Scan(&seen) })
		})
		s.await(s.lockWaits())
		must(t, thaw())
		if err := successor(); err != nil || seen != token {
			t.Errorf("turn %d: the successor sees %d orders: %v", i, seen, err)
		}
	}

	small := connect(t, s.driver, s.source) // a pool of one polls
	small.SetMaxOpenConns(1)
	polling, thaw := s.newDB(small).And(locks...), s.freeze(s.DB, one, 4)
	hurried, cancel := context.WithTimeout(s.ctx, 100*time.Millisecond)
	defer cancel()
	wantErr(t, polling.Tx(hurried, one, 5, s.never), context.DeadlineExceeded)
	must(t, thaw())
	must(t, polling.Tx(s.ctx, one, 5, nothing))

	var all sync.WaitGroup // workers with one new token do not wait for each other's work
	all.Add(workers)
	inParallel(func(i int) {
		wantErr(t, many.Tx(s.ctx, fmt.Sprint("step/", i), 10, func(*sql.Tx) error { all.Done(); all.Wait(); return nil }), nil)
	})
}

func checkManyNamesOverlap(t *testing.T, s *shop) {
	locks := lockNames("a", 450+workers)
	ways := []txFunc{s.Tx, s.Tx}
	for round := range 2 {
		inParallel(func(i int) {
			if err := ways[i%2](holding{s.ctx, locks[i : i+450]}, locks[workers], int64(round*workers+i+1), nothing); err != nil {
				wantErr(t, err, fence.ErrStale)
			}
		})
		s.wantRows(fmt.Sprint("raftlock_fences WHERE token = ", (round+1)*workers), 450)
		must(t, s.And(locks...).Tx(s.ctx, locks[0], int64((round+1)*workers), nothing))
		if !s.hasFixedSnapshot() { // only now, because InnoDB may end the waits for an insert that rolls back with a deadlock
			ways[1] = checked(s.pool, s.DB, s.level)
		}
	}
}

func checkThousandsOfNames(t *testing.T, s *shop) {
	if s.single {
		t.Skip("takes the same path without SingleCommit")
	}
	n := testsize.Pick(2000, 10_000)
	pool, sent := s.pool, func() int64 { return 0 }
	if s.dialect == fence.MySQL || s.driver == "pgx" {
		pool, sent = s.countedPool()
	}
	pool.SetMaxOpenConns(1)
	db, locks := s.newDB(pool), lockNames("a", n)
	held, before := holding{s.ctx, locks}, sent()
	must(t, db.Tx(held, locks[0], 1, order(1)))
	must(t, checked(pool, db, sql.LevelDefault)(held, locks[0], 1, order(1)))
	if got := sent() - before; got > int64(n/20) {
		t.Errorf("%d round trips for %d names", got, n)
	}
	s.wantRows("raftlock_fences WHERE token = 1", int64(n))
	must(t, s.Tx(s.ctx, locks[n-1], 2, nothing))
	wantErr(t, db.Tx(held, locks[0], 1, s.never), fence.ErrStale)
}

// inBubble runs test with SQLite and a real client, in virtual time.
func inBubble(t *testing.T, test func(*testing.T, *shop, client.Client)) {
	source := sqliteFile(t)
	synctest.Test(t, func(t *testing.T) {
		test(t, database{dialect: fence.SQLite, driver: "sqlite", source: source}.open(t), testcluster.New(t, 1).Client())
	})
}

func TestHoldersContextHasAllItsLocks(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, s *shop, c client.Client) {
		held, err := client.Hold(t.Context(), c, "a", client.And("b"))
		must(t, err)
		token := held.Token()
		must(t, s.Tx(t.Context(), "b", token+1000, nothing))
		bound, end := held.Bind(t.Context())
		defer end(nil)
		wantErr(t, s.Tx(held.Context(), "a", token, s.never), fence.ErrStale)
		wantErr(t, s.Tx(bound, "a", token, s.never), fence.ErrStale)
		wantErr(t, s.And("b").Tx(t.Context(), "a", token, s.never), fence.ErrStale)
		must(t, s.Tx(bound, "order/17", token, nothing))
		must(t, client.Do(bound, c, "c", func(ctx context.Context, inner int64) error {
			wantErr(t, s.Tx(ctx, "a", token, s.never), fence.ErrStale)
			return s.Tx(ctx, "c", inner, nothing)
		}))
		must(t, held.Release(t.Context()))

		must(t, client.Lead(t.Context(), c, "a", func(ctx context.Context, token int64) error {
			wantErr(t, s.Tx(ctx, "a", token, s.never), fence.ErrStale)
			return nil
		}, client.And("b")))
	})
}

func TestEachUseOfAGrantIsARun(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, s *shop, c client.Client) {
		tokens := map[int64]bool{}
		request := func(ctx context.Context, token int64) error {
			tokens[token] = true
			_, err := s.Once(ctx, "till", token, monday, order(1))
			return err
		}
		tills := mutex.New(c, mutex.Keep(time.Minute))
		for range 3 {
			must(t, tills.Do(t.Context(), "till", request))
		}
		wantErr(t, tills.Do(t.Context(), "till", func(ctx context.Context, token int64) error {
			must(t, request(ctx, token))
			return request(ctx, token)
		}), fence.ErrSecondCall)
		if must(t, tills.Close(t.Context())); len(tokens) != 1 {
			t.Errorf("the uses had %d tokens, so the mutex was not kept", len(tokens))
		}

		held, err := client.Hold(t.Context(), c, "till")
		must(t, err)
		for range 2 {
			ctx, end := held.Bind(held.Context())
			must(t, request(ctx, held.Token()))
			step, endStep := held.Bind(ctx)
			wantErr(t, request(step, held.Token()), fence.ErrSecondCall)
			endStep(nil)
			end(nil)
		}
		must(t, held.Release(t.Context()))
		s.wantRows("orders", 1)
	})
}

func TestTokenFindsAllItsLocksWithAnyContext(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, s *shop, c client.Client) {
		held, err := client.Hold(t.Context(), c, "a", client.And("b"))
		must(t, err)
		token := held.Token()
		must(t, s.Tx(s.ctx, "a", token, nothing))
		wantErr(t, s.Tx(s.ctx, "b", token-1, s.never), fence.ErrStale)
		must(t, held.Release(t.Context()))
		runtime.GC() // only the token is left
		must(t, s.Tx(s.ctx, "b", token+1, nothing))

		for _, inTx := range s.fencedWays() {
			wantErr(t, inTx(s.ctx, "a", token, s.never), fence.ErrStale)
		}
		_, err = s.Once(s.ctx, "a", token, time.Now(), s.never)
		wantErr(t, err, fence.ErrStale)
		must(t, s.Tx(s.ctx, "a/row", token, nothing))
		must(t, s.OnlyNamed().Tx(s.ctx, "a", token, nothing))
		must(t, s.Tx(holding{s.ctx, []string{"a"}}, "a", token, nothing)) // another cluster's single lock
	})
}

func checkOnlyNamed(t *testing.T, s *shop) {
	s.needsServer()
	held := holding{s.ctx, []string{"a", "b", "c"}}
	open := func(db *fence.DB, name string, token int64, wait time.Duration) error {
		tx, err := s.pool.BeginTx(s.ctx, nil)
		must(t, err)
		t.Cleanup(func() { _ = tx.Rollback() })
		ctx, cancel := context.WithTimeout(held, wait)
		defer cancel()
		return db.Check(ctx, tx, name, token)
	}
	must(t, s.OnlyNamed().Tx(held, "a", 1, nothing))
	s.wantRows("raftlock_fences WHERE token = 1", 1)
	must(t, s.OnlyNamed().And("b").Tx(held, "a", 1, nothing))
	s.wantRows("raftlock_fences WHERE token = 1", 2)
	wideError := "OnlyNamed"
	if s.hasFixedSnapshot() { // Check stores no token then, and refuses one that is missing without a wait
		must(t, s.OnlyNamed().And("b").Tx(held, "a", 2, nothing))
		wideError = "store the new token first"
	}
	must(t, open(s.OnlyNamed(), "a", 2, time.Minute))
	must(t, open(s.OnlyNamed(), "b", 2, time.Minute))
	wantText(t, open(s.DB, "c", 2, 100*time.Millisecond), wideError)
}
