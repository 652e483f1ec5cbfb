// Command smallest is the program in the documentation of package embed. Start it several times with one DATABASE_URL
// of PostgreSQL. One instance does the work, and another takes over when that one stops.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := embed.Config{Arbiter: arbiter.OpenSQL("pgx", os.Getenv("DATABASE_URL"), "billing")}
	err := embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		return client.Lead(ctx, member.Client(), "billing/outbox", func(ctx context.Context, token int64) error {
			slog.Info("this instance sends the emails", "token", token)
			<-ctx.Done() // work until the lock is lost, or the process stops
			return nil
		})
	})
	if err != nil {
		log.Fatal(err)
	}
}
