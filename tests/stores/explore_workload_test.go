package stores_test

import (
	"context"
	"database/sql"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

// besideALockedRow lets the test update the row that the service's transactions lock, and returns the longest wait.
func besideALockedRow(t *testing.T, d database, update func(*testing.T, *testcluster.Scenario, *sql.DB) error) time.Duration {
	var longest atomic.Int64
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		own, err := s.OpenDB(d.driver, d.source)
		must(t, err)
		createAccount(t, own, d.dialect)
		s.Invariant(func() error { return damageIn(own) })
		s.Go(func(ctx context.Context) {
			_ = every(ctx, 5*time.Second, func() error {
				begun := time.Now()
				wantErr(t, update(t, s, own), nil)
				longest.Store(max(longest.Load(), int64(time.Since(begun))))
				return nil
			})
		})
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB(d.driver, d.source)
			if err != nil {
				return err
			}
			service := &depositor{Process: p, db: db, fenced: fence.NewDB(db, d.dialect)}
			return every(ctx, 10*time.Second, func() error {
				return service.locked(ctx, func(ctx context.Context, token int64) error { return largeDeposits["correct"](service, ctx, token) })
			})
		})
	}, testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Minute), testcluster.WithFaults(testcluster.FaultPause))
	return time.Duration(longest.Load())
}

const touchAccount = "UPDATE account SET token = token + 1"

func touchWithPool(_ *testing.T, _ *testcluster.Scenario, own *sql.DB) error {
	_, err := own.Exec(touchAccount)
	return err
}

func wantLongWait(t *testing.T, longest time.Duration) {
	t.Helper()
	if longest < 10*time.Second {
		t.Errorf("the test's longest write took %v, so it has never waited for a frozen process", longest)
	}
}

func TestExploreWorkloadWritesToSQLite(t *testing.T) {
	wantLongWait(t, besideALockedRow(t, database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)}, touchWithPool))
}

func checkWorkload(t *testing.T, server string) {
	d := database{dialect: fence.PostgreSQL, driver: "pgx", source: server}
	t.Run("OpenDB", func(t *testing.T) { wantLongWait(t, besideALockedRow(t, d, touchWithPool)) })
	t.Run("DialPostgreSQL", func(t *testing.T) {
		wantLongWait(t, besideALockedRow(t, d, func(t *testing.T, s *testcluster.Scenario, _ *sql.DB) error {
			conn, err := connectPgx(t.Context(), server, s.DialPostgreSQL)
			if err != nil {
				return err
			}
			defer conn.Close(t.Context())
			_, err = conn.Exec(t.Context(), touchAccount)
			return err
		}))
	})
}

// checkRefusals has a service that swallows each refusal.
func checkRefusals(t *testing.T, server string) {
	told := `(?s)has refused these calls.*declines TLS.*flushed without a Sync.*gets no notifications.*is REFUSED`
	wantFailure(t, server, told, func(t *testing.T) {
		testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
			s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
				if p.Index() == 0 {
					_, _ = connectPgx(ctx, "postgres://postgres@localhost/postgres?sslmode=require", func(ctx context.Context, _, _ string) (net.Conn, error) {
						config, err := pgconn.ParseConfig(server)
						if err != nil {
							return nil, err
						}
						network, address := pgconn.NetworkAddress(config.Host, config.Port)
						return p.DialPostgreSQL(ctx, network, address)
					})
					return nil
				}
				if db, err := p.OpenDB("pgx", server); err == nil {
					_, _ = db.Exec("LISTEN news")
				}
				if conn, err := connectPgx(ctx, server, p.DialPostgreSQL); err == nil {
					pipeline := conn.PgConn().StartPipeline(ctx)
					pipeline.SendFlushRequest()
					_, _, _ = pipeline.Flush(), pipeline.Close(), conn.Close(ctx)
				}
				return nil
			})
		}, testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Second))
	})
}
