// Command service is a billing service that embeds raftlock. Any instance takes any request, and
// only one at a time charges a customer. It also has a scheduled job, probes, metrics and the
// status page. This starts an instance with its data in SQLite:
//
//	DATABASE_URL=sqlite:billing.db go -C examples/service run .
//
// [First steps] explains it, tests it, and deploys it to Kubernetes with PostgreSQL.
//
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
package main

import (
	"cmp"
	"context"
	"database/sql"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
	_ "time/tzdata" // the image has no zone files

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

// lockConfig is a variable, so that a test can replace it.
var lockConfig = func(driver, source string) embed.Config {
	return embed.Config{Arbiter: arbiter.OpenSQL(driver, arbiterSource(source), "billing"), Logger: slog.Default()}
}

// run serves until ctx ends, or something fails.
func run(ctx context.Context) error {
	driver, source, dialect, err := parseDatabaseURL(os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(20)
	fenced := fence.NewDB(db, dialect, fence.SingleCommit())

	return embed.Run(ctx, lockConfig(driver, source), func(ctx context.Context, member *embed.Member) error {
		return listenAndServe(ctx, member, service{member.Client(), fenced, mockProvider{}})
	})
}

// listenAndServe answers the probes at once, and requests when the cluster is up.
func listenAndServe(ctx context.Context, member *embed.Member, s service) error {
	api, err := net.Listen("tcp", cmp.Or(os.Getenv("API_ADDR"), "127.0.0.1:8080"))
	if err != nil {
		return err
	}
	defer api.Close()
	probes, err := net.Listen("tcp", cmp.Or(os.Getenv("ADMIN_ADDR"), "127.0.0.1:8081"))
	if err != nil {
		return err
	}
	admin := &http.Server{Handler: adminHandler(member, os.Getenv("PAGE_PASSWORD")), ReadHeaderTimeout: 10 * time.Second}
	defer admin.Close()
	go func() { _ = admin.Serve(probes) }() // if it fails, so does the liveness probe

	select {
	case <-member.Ready():
		return s.serve(ctx, api)
	case <-ctx.Done():
		return ctx.Err()
	}
}
