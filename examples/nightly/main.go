// Command nightly is a small program that embeds raftlock. Each instance takes a lock at its start. Then one of
// them writes a report at 2:00 UTC, or at the times of SCHEDULE. This starts a single instance:
//
//	RAFTLOCK_STANDALONE=true SCHEDULE='@every 2s' go run ./examples/nightly
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/schedule"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cfg, err := embed.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Logger = slog.Default()
	member, err := embed.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer member.Close() // hands this instance's vote to another

	// A plain lock: the instances take turns.
	err = client.Do(ctx, member.Client(), "migrations", func(ctx context.Context, token int64) error {
		fmt.Println(member.Name(), "migrates the database with token", token)
		return nil // stop early if ctx ends: the lock may be lost
	})
	if err != nil {
		return err
	}

	// A job: one instance runs it at each due time, until ctx ends.
	when := cmp.Or(os.Getenv("SCHEDULE"), "0 2 * * *") // 2:00 UTC
	return schedule.Run(ctx, member.Client(), "report", when,
		func(ctx context.Context, due time.Time, token int64) error {
			fmt.Println(member.Name(), "writes the report for", due.Format(time.RFC3339))
			return nil
		}, schedule.WithDrain(time.Minute)) // at a shutdown, a run gets this long to finish
}
