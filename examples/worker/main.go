// Command worker takes a lock over the network. It embeds no member and needs no disk. Of all
// workers one does the work, and another takes over when it stops or dies. Start a cluster,
// and then a worker in each of two other terminals:
//
//	go run ./cmd/raftlock serve --standalone --name n1 --data-dir raftlock-data --listen-client 127.0.0.1:7001
//	go run ./examples/worker
//
// For a cluster with Join and a secret, give the name in Join as -endpoints, and the files of
// `raftlock cert worker` as -cert, -key and -ca.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/client"
)

func main() {
	cfg := client.Config{Logger: slog.Default()}
	endpoints := flag.String("endpoints", "127.0.0.1:7001", "client addresses of all members: `host:port,...`")
	flag.StringVar(&cfg.TLSFiles.Cert, "cert", "", "PEM file with this worker's certificate")
	flag.StringVar(&cfg.TLSFiles.Key, "key", "", "PEM file with its key")
	flag.StringVar(&cfg.TLSFiles.CA, "ca", "", "PEM file with the CA of the members")
	flag.Parse()
	cfg.Endpoints = strings.Split(*endpoints, ",")

	if err := run(cfg); err != nil {
		log.Fatal(err)
	}
}

// run works, or waits for its turn, until a signal comes.
func run(cfg client.Config) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once

	locks, err := client.Dial(cfg) // the cluster need not be up yet
	if err != nil {
		return err
	}
	defer locks.Close()

	slog.Info("waiting for the lock")
	// If this process dies, another worker takes over after the TTL. After a signal, at once.
	err = client.Lead(ctx, locks, "outbox", sendMails, client.WithTTL(10*time.Second))
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// sendMails stands for your work. It must return when ctx ends: the lock may be lost. Send
// the token with each write, and let the database refuse smaller ones (see package fence).
func sendMails(ctx context.Context, token int64) error {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for ctx.Err() == nil {
		slog.Info("sending mails", "token", token)
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
