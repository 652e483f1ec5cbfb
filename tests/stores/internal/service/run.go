package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "modernc.org/sqlite"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
)

func init() { runInOneCall = (*service).run }

// openArbiter takes the variables DRIVER, DATABASE and ARBITER.
var openArbiter = arbiter.OpenSQL

// run has no setting but the database. Tests add others with the variables that embed.Run reads.
// After a signal, the commands go on for DRAIN.
func (s *service) run() error {
	var drain time.Duration
	if err := parseDuration("DRAIN", &drain); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	input, feed := io.Pipe() // a read of os.Stdin cannot be interrupted
	go func() {
		_, err := io.Copy(feed, os.Stdin)
		feed.CloseWithError(err)
	}()

	cfg := embed.Config{
		Arbiter: openArbiter(os.Getenv("DRIVER"), os.Getenv("DATABASE"), os.Getenv("ARBITER")),
		Logger:  slog.New(slog.NewTextHandler(os.Stderr, nil)),
	}
	return embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		s.member, s.locks = member, member.Client()
		context.AfterFunc(ctx, func() { time.AfterFunc(drain, func() { feed.CloseWithError(io.EOF) }) })
		s.obey(input)
		return nil
	})
}
