package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/schedule"
)

// sqliteOptions are those of docs/guides/databases.md.
const sqliteOptions = "?_pragma=busy_timeout(5000)&_txlock=immediate"

type reporter struct {
	source  string
	db      *sql.DB
	running chan struct{} // a run has begun
	resume  chan struct{} // it may go on
}

// serve is the recipe of docs/guides/jobs.md.
func (s *reporter) serve(ctx context.Context, member *embed.Member) (err error) {
	if s.db, err = sql.Open("sqlite", s.source); err != nil {
		return err
	}
	defer s.db.Close() // after jobs.Wait, so after the last run
	jobs, ctx := errgroup.WithContext(ctx)
	jobs.Go(func() error { return schedule.Run(ctx, member.Client(), "shop/report", "@every 1s", s.report) })
	return jobs.Wait()
}

func (s *reporter) report(ctx context.Context, due time.Time, _ int64) error {
	close(s.running)
	<-s.resume
	_, err := s.db.ExecContext(ctx, "INSERT INTO reports VALUES (?)", due.Unix())
	return err
}

// hooks is the recipe for fx on that page.
func hooks(cfg embed.Config, serve func(context.Context, *embed.Member) error, shutDown func()) (onStart, onStop func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background()) // not the hook's, which ends after the start
	var service errgroup.Group
	onStart = func(context.Context) error {
		service.Go(func() error {
			defer shutDown() // also if the member fails
			return embed.Run(ctx, cfg, serve)
		})
		return nil
	}
	onStop = func(context.Context) error {
		cancel()
		return service.Wait()
	}
	return onStart, onStop
}

func TestRecipesOfAServicesLifecycle(t *testing.T) {
	t.Parallel()
	source := filepath.Join(t.TempDir(), "shop.db") + sqliteOptions
	admin := connect(t, "sqlite", source)
	execAll(t, admin, "CREATE TABLE reports (due INTEGER)")
	config := func() embed.Config {
		return embed.Config{Arbiter: arbiter.OpenSQL("sqlite", source, "shop"), ArbiterGrace: 10 * time.Second}
	}
	s, ended := &reporter{source: source, running: make(chan struct{}), resume: make(chan struct{})}, make(chan struct{})
	onStart, onStop := hooks(config(), s.serve, func() { close(ended) })
	starting, started := context.WithCancel(t.Context())
	must(t, onStart(starting))
	started()
	select {
	case <-s.running:
	case <-ended:
		t.Fatal(onStop(t.Context()))
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	imported := false
	must(t, runBatch(ctx, config(), func(context.Context, int64) error { imported = true; return nil }))
	if !imported {
		t.Error("the batch program has not worked")
	}

	time.AfterFunc(500*time.Millisecond, func() { close(s.resume) }) // the stop comes in the middle of the run
	must(t, onStop(t.Context()))
	wantValue(t, admin, "SELECT count(*) FROM reports", "1")
}

// runBatch is the recipe of docs/guides/deployment.md.
func runBatch(ctx context.Context, cfg embed.Config, importOrders func(context.Context, int64) error) error {
	return embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		member.Leave() // this process never votes
		return client.Do(ctx, member.Client(), "shop/import", importOrders)
	})
}

// The service's transactions read before they write, while the arbiter writes as fast as it can.
func TestSQLiteOptionsOfTheGuideAllowASecondWriter(t *testing.T) {
	t.Parallel()
	source := filepath.Join(t.TempDir(), "shop.db") + sqliteOptions
	db, store := connect(t, "sqlite", source), closing(t, arbiter.OpenSQL("sqlite", source, "shop"))
	execAll(t, db, "CREATE TABLE counter (n INTEGER)", "INSERT INTO counter VALUES (0)")
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := range 20 {
			_, version, err := store.Load(t.Context())
			if err := errors.Join(err, store.Swap(t.Context(), version, fmt.Append(nil, "record ", n))); err != nil {
				t.Error(err)
			}
		}
	})
	defer writer.Wait()
	for range 20 {
		tx, err := db.Begin()
		must(t, err)
		var n int
		must(t, tx.QueryRow("SELECT n FROM counter").Scan(&n))
		_, err = tx.Exec("UPDATE counter SET n = ?", n+1)
		must(t, errors.Join(err, tx.Commit()))
	}
	wantValue(t, db, "SELECT n FROM counter", "20")
}
