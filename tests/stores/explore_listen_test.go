package stores_test

import (
	"context"
	"database/sql"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/lib/pq"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A listenFunc passes each payload on until its connection or ctx ends.
type listenFunc func(ctx context.Context, p *testcluster.Process, server string, got func(string)) error

func connectPgx(ctx context.Context, server string, dial func(context.Context, string, string) (net.Conn, error)) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(server)
	if err != nil {
		return nil, err
	}
	config.DialFunc = dial
	return pgx.ConnectConfig(ctx, config)
}

func listenOn(ctx context.Context, conn *pgx.Conn, got func(string)) error {
	if _, err := conn.Exec(ctx, "LISTEN news"); err != nil {
		return err
	}
	for {
		news, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		got(news.Payload)
	}
}

var listeners = map[string]listenFunc{
	"pgx": func(ctx context.Context, p *testcluster.Process, server string, got func(string)) error {
		conn, err := connectPgx(ctx, server, p.DialPostgreSQL)
		if err != nil {
			return err
		}
		defer conn.Close(context.WithoutCancel(ctx))
		return listenOn(ctx, conn, got)
	},
	"pgxpool": func(ctx context.Context, p *testcluster.Process, server string, got func(string)) error {
		pool, err := openPool(ctx, p, server)
		if err != nil {
			return err
		}
		defer pool.Close()
		return pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error { return listenOn(ctx, conn.Conn(), got) })
	},
	"pq": func(ctx context.Context, p *testcluster.Process, server string, got func(string)) error {
		listener := pq.NewDialListener(p.PostgreSQLDialer(), server, time.Second, 4*time.Second, nil)
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		err := listener.Listen("news")
		for news := range listener.Notify {
			if news != nil { // it has not just reconnected
				got(news.Extra)
			}
		}
		return err
	},
}

// reception counts what has happened to the notifications, which carry their time and come every two seconds.
type reception struct {
	mu                        sync.Mutex
	prompt, late, lost, early int
}

func (r *reception) of(p *testcluster.Process) func(string) {
	var last time.Time
	return func(payload string) {
		sent, _ := time.Parse(time.RFC3339Nano, payload) // a bad one counts as late
		r.mu.Lock()
		defer r.mu.Unlock()
		switch {
		case !p.Running():
			r.early++
		case !last.IsZero() && sent.Sub(last) > 3*time.Second:
			r.lost++
		case time.Since(sent) > time.Second:
			r.late++
		default:
			r.prompt++
		}
		last = sent
	}
}

func receive(t *testing.T, server string, listen listenFunc, open func(*testcluster.Scenario, string, string) (*sql.DB, error), faults ...testcluster.Fault) *reception {
	var r reception
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		own, err := open(s, "pgx", server)
		must(t, err)
		defer own.Close()
		s.Go(func(ctx context.Context) {
			_ = everyTwoSeconds(ctx, func() error {
				_, err := own.Exec("SELECT pg_notify('news', $1)", time.Now().Format(time.RFC3339Nano))
				return err
			})
		})
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			var loop sync.WaitGroup
			defer loop.Wait()
			got := r.of(p)
			loop.Go(func() { _ = everyTwoSeconds(ctx, func() error { return listen(ctx, p, server, got) }) })
			return client.Lead(ctx, p.Client(), "leader", func(ctx context.Context, _ int64) error {
				return everyTwoSeconds(ctx, func() error { return testcluster.Step(ctx) })
			}, client.WithTTL(5*time.Second))
		})
	}, testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Minute), testcluster.WithFaults(faults...))
	return &r
}

func checkListeners(t *testing.T, server string) {
	for _, name := range []string{"pgx", "pq"} {
		t.Run(name+"_frozen", func(t *testing.T) {
			if r := receive(t, server, listeners[name], (*testcluster.Scenario).OpenDB, testcluster.FaultPause); r.prompt == 0 || r.late == 0 || r.lost+r.early > 0 {
				t.Errorf("%+v", r)
			}
		})
	}
	for _, name := range []string{"pgxpool", "pq"} {
		t.Run(name+"_cut", func(t *testing.T) {
			if r := receive(t, server, listeners[name], (*testcluster.Scenario).OpenDB, testcluster.FaultCut); r.prompt == 0 || r.lost == 0 || r.late > 0 {
				t.Errorf("%+v", r)
			}
		})
	}
	t.Run("pq_killed_and_sender_unknown", func(t *testing.T) {
		open := func(_ *testcluster.Scenario, driver, source string) (*sql.DB, error) { return sql.Open(driver, source) }
		if r := receive(t, server, listeners["pq"], open, testcluster.FaultKill, testcluster.FaultRollingRestart); r.prompt == 0 || r.lost+r.late > 0 {
			t.Errorf("%+v", r)
		}
	})
}
