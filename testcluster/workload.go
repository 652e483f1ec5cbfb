package testcluster

import (
	"context"
	"database/sql"
	"fmt"
	"net"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// OpenDB is like [sql.Open], and returns a pool for the test's own statements, such as the writes of
// [Scenario.Go]. They are no steps, and no fault strikes them. Virtual time passes while one waits
// for a row lock of a process, so a frozen process can wake and release it. The pool is closed at
// the end of the test's function.
//
// The limits of [Process.OpenDB] on results and contexts apply.
func (s *Scenario) OpenDB(driverName, dataSource string) (*sql.DB, error) {
	pool, err := s.sessions.Open(s.testAsOwner(), driverName, dataSource)
	if err != nil {
		return nil, fmt.Errorf("testcluster: open the database: %w", err)
	}
	db := sql.OpenDB(pool)
	s.t.Cleanup(func() {
		pool.Disconnect()
		_ = db.Close() // its connections return no error
		s.sessions.Wait()
		pool.Shutdown()
	})
	return db, nil
}

// DialPostgreSQL is like [Scenario.OpenDB], for the test's own connections of pgx and pgxpool.
// See [Process.DialPostgreSQL].
func (s *Scenario) DialPostgreSQL(_ context.Context, network, address string) (net.Conn, error) {
	return s.dialer.Dial(network, address)
}

func (s *Scenario) testAsOwner() sqldriver.Process {
	return sqldriver.Process{
		Life:          s.outside.life,
		NewStepper:    func() sqldriver.Stepper { return noSteps{} },
		Backoff:       newBackoff(),
		Refuse:        func(err error) { s.refuse(testName, err) },
		Frozen:        func() <-chan struct{} { return nil },
		LosesListener: func() bool { return false },
		StopsTime:     s.inInvariant.Load,
	}
}

// testName stands for the test in the timeline.
const testName = "test"

type noSteps struct{}

func (noSteps) EndTx() {}

func (noSteps) Step(_, _ context.Context, _ sqldriver.Operation, run func() ([]lockcheck.Statement, error)) error {
	_, err := run()
	return err
}
