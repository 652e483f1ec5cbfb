// Command service is a billing service that embeds raftlock. Any instance takes any request, and
// only one at a time bills a customer. It also has a scheduled job, probes, metrics and the
// status page. This starts a single instance, with its data in SQLite:
//
//	RAFTLOCK_STANDALONE=true go -C examples/service run .
//
// [First steps] explains it, tests it, and deploys it to Kubernetes with PostgreSQL.
//
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
package main

import (
	"cmp"
	"context"
	"errors"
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

// run serves until ctx ends, or something fails.
func run(ctx context.Context) (err error) {
	db, dialect, err := openDatabase(cmp.Or(os.Getenv("DATABASE_URL"), "billing.db"))
	if err != nil {
		return err
	}
	defer db.Close()
	api, err := net.Listen("tcp", cmp.Or(os.Getenv("API_ADDR"), "127.0.0.1:8080"))
	if err != nil {
		return err
	}
	defer api.Close()

	cfg, err := embed.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Logger = slog.Default()
	if cfg.Ephemeral { // a cluster without disks
		cfg.Arbiter = arbiter.SQL(db, dialect, "billing")
	}
	member, err := embed.Open(cfg) // it does not wait for the cluster, so the probes answer at once
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, member.Close()) }() // after the requests and the job

	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		<-member.Done() // its disk has failed, for example
		stop(member.Err())
	}()
	admin := &http.Server{
		Addr:              cmp.Or(os.Getenv("ADMIN_ADDR"), "127.0.0.1:8081"),
		Handler:           adminHandler(member, os.Getenv("PAGE_PASSWORD")),
		ReadHeaderTimeout: 10 * time.Second,
	}
	defer admin.Close()
	go func() { stop(admin.ListenAndServe()) }()

	select {
	case <-member.Ready():
		err = service{member.Client(), fence.NewDB(db, dialect, fence.SingleCommit())}.serve(working, api)
	case <-working.Done():
	}
	if ctx.Err() != nil { // a signal
		return err
	}
	return errors.Join(err, cmp.Or(member.Err(), context.Cause(working)))
}
