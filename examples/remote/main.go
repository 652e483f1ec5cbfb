// Command remote takes locks in the cluster of examples/service, without access to its database.
// docs/guides/remote.md says how to issue its certificate, and to deploy it.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/raftlock/raftlock/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, config(), export); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func config() client.Config {
	return client.Config{
		Endpoints: []string{"billing-locks:7101"},
		TLSFiles:  client.TLSFiles{Cert: "/tls/reports.pem", Key: "/tls/reports.key", CA: "/tls/reports.ca.pem"},
		Logger:    slog.Default(),
	}
}

func run(ctx context.Context, cfg client.Config, work func(ctx context.Context, token int64) error) error {
	locks, err := client.Dial(cfg)
	if err != nil {
		return err
	}
	defer locks.Close()
	return client.Lead(ctx, locks, "reports/export", work)
}

func export(ctx context.Context, token int64) error {
	slog.Info("this process exports the reports", "token", token)
	<-ctx.Done() // work until the lock is lost, or the process stops
	return nil
}
