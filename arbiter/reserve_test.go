package arbiter_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/fence"
)

// database is a driver whose writes all succeed. Like real drivers, it gives a connection up when
// the context of its statement ends.
type database struct {
	driver.Driver
	opened  atomic.Int32
	last    atomic.Pointer[connection] // that has written
	delay   atomic.Int64
	refusal atomic.Pointer[error]
}

type connection struct {
	driver.Conn
	*database
	broken, silent atomic.Bool
}

type connector struct{ *database }

func (c connector) Driver() driver.Driver { return c.database }

func (c connector) Connect(context.Context) (driver.Conn, error) {
	c.opened.Add(1)
	return &connection{database: c.database}, nil
}

func (c *connection) Close() error  { return nil }
func (c *connection) IsValid() bool { return !c.broken.Load() }

func (c *connection) Ping(context.Context) error {
	if c.broken.Load() {
		return errors.New("broken pipe")
	}
	return nil
}

func (c *connection) ExecContext(ctx context.Context, _ string, _ []driver.NamedValue) (driver.Result, error) {
	delay := time.Duration(c.delay.Load())
	if c.silent.Load() {
		delay = 24 * time.Hour
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		c.broken.Store(true)
	}
	if refusal := c.refusal.Load(); refusal != nil {
		return nil, *refusal
	}
	c.last.Store(c)
	return driver.RowsAffected(1), c.Ping(ctx)
}

// service shares a pool with a store, which has been used once.
type service struct {
	*database
	t     *testing.T
	pool  *sql.DB
	store arbiter.Store
}

func withService(t *testing.T, connections int, test func(*testing.T, *service)) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{database: &database{}, t: t}
		s.pool = sql.OpenDB(connector{s.database})
		defer s.pool.Close()
		s.pool.SetMaxOpenConns(connections)
		s.store = arbiter.SQL(s.pool, fence.SQLite, "billing")
		defer s.store.(io.Closer).Close()
		must(t, s.swap())
		test(t, s)
	})
}

func (s *service) swap() error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	return s.store.Swap(ctx, "v", []byte("record"))
}

// exhaust takes each connection that is free, or becomes free, until the test ends.
func (s *service) exhaust() {
	for range 100 {
		go func() {
			if conn, err := s.pool.Conn(s.t.Context()); err == nil {
				<-s.t.Context().Done()
				_ = conn.Close()
			}
		}()
	}
	synctest.Wait()
}

func (s *service) wantInUse(want int) {
	s.t.Helper()
	synctest.Wait()
	if got := s.pool.Stats().InUse; got != want {
		s.t.Errorf("%d connections are in use, want %d", got, want)
	}
}

func TestExhaustedPoolStarvesNoCall(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.pool.SetConnMaxLifetime(time.Second)
		s.exhaust()
		s.delay.Store(int64(100 * time.Millisecond))
		errs := make(chan error)
		for range 20 {
			go func() { errs <- s.swap() }()
		}
		for range 20 {
			if err := <-errs; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestTimeoutsAndRefusalsKeepTheReservedConnection(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.exhaust()
		s.delay.Store(int64(8 * time.Second))
		begun := time.Now()
		wantText(t, s.swap(), "did not answer in time")
		if took := time.Since(begun); took != 3*time.Second {
			t.Errorf("Swap took %v with a timeout of 3s", took)
		}
		s.delay.Store(0)
		wantText(t, s.swap(), "the pool has no free connection")
		must(t, s.swap())

		s.refusal.Store(new(errors.New("disk full")))
		wantText(t, s.swap(), "disk full")
		s.refusal.Store(nil)
		must(t, s.swap())
	})
}

func TestSilentConnectionIsReplacedAtTheNextCall(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.last.Load().silent.Store(true)
		wantText(t, s.swap(), "did not answer in time")
		must(t, s.swap())
		s.wantInUse(1)
	})
}

func TestBrokenConnectionIsNotReservedAgain(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		busy, err := s.pool.Conn(t.Context())
		must(t, err)
		defer busy.Close()
		s.last.Load().broken.Store(true)
		wantText(t, s.swap(), "broken pipe")
		must(t, s.swap())
	})
}

func TestSlowDatabaseTakesOneConnectionUntilClose(t *testing.T) {
	withService(t, 0, func(t *testing.T, s *service) {
		s.delay.Store(int64(time.Hour))
		for range 5 {
			wantText(t, s.swap(), "did not answer in time")
			s.wantInUse(1)
		}
		must(t, s.store.(io.Closer).Close())
		s.wantInUse(0)
	})
}

func TestAbandonedStatementEndsWithoutClose(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.delay.Store(int64(time.Hour))
		wantText(t, s.swap(), "did not answer in time")
		time.Sleep(30 * time.Second)
		s.wantInUse(0)
	})
}

func TestCloseFreesTheReservedConnection(t *testing.T) {
	withService(t, 2, func(t *testing.T, s *service) {
		s.wantInUse(1)
		must(t, s.store.(io.Closer).Close())
		s.wantInUse(0)
	})
}

func TestOnlyConnectionIsNotReserved(t *testing.T) {
	withService(t, 1, func(t *testing.T, s *service) {
		s.wantInUse(0)
		s.delay.Store(int64(time.Hour))
		wantText(t, s.swap(), "did not answer in time")
		s.wantInUse(0)
	})
}

func TestReservedConnectionEndsWithItsLifetime(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.pool.SetConnMaxLifetime(time.Minute)
		for want := int32(1); want <= 2; want++ {
			time.Sleep(40 * time.Second)
			must(t, s.swap())
			if got := s.opened.Load(); got != want {
				t.Errorf("%d connections were opened, want %d", got, want)
			}
		}
	})
}

// The statistics of a sql.DB in front of pgxpool show neither idle connections nor the other users.
func TestConnectionStaysReservedIfThePoolKeepsNoIdleOnes(t *testing.T) {
	withService(t, 4, func(t *testing.T, s *service) {
		s.pool.SetMaxIdleConns(0)
		must(t, s.swap())
		reserved := s.last.Load()
		must(t, s.swap())
		if s.last.Load() != reserved {
			t.Error("the store has given its connection away")
		}
	})
}

// Prepare lets a query fail, where the embedded nil would panic.
func (c *connection) Prepare(string) (driver.Stmt, error) { return nil, errors.ErrUnsupported }
