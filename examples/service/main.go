// Command service is an HTTP service that embeds a member of the lock cluster. Any instance
// takes any request, and only one at a time bills a customer. Start three instances:
//
//	sh examples/service/three.sh
//	curl -X POST 127.0.0.1:8081/bills/ada & curl -X POST 127.0.0.1:8082/bills/ada
//
// On several machines, also give -cert, -key and -ca. An instance that -members does not
// name runs as a client of the members, so you can start any number.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

func main() {
	cfg, files := embed.Config{Logger: slog.Default()}, embed.TLSFiles{}
	flag.StringVar(&cfg.Name, "name", "", "name of this instance, the same at every start")
	flag.StringVar(&cfg.DataDir, "data-dir", "", "directory of this instance; it must survive a restart")
	flag.Func("members", "all members, the same for each instance: `name=host:port,...`", func(s string) (err error) {
		cfg.InitialCluster, err = embed.ParseCluster(s)
		return err
	})
	flag.StringVar(&cfg.ListenClient, "listen-client", "127.0.0.1:7001", "address for workers and the raftlock command")
	flag.StringVar(&files.Cert, "cert", "", "PEM file with this instance's certificate")
	flag.StringVar(&files.Key, "key", "", "PEM file with its key")
	flag.StringVar(&files.CA, "ca", "", "PEM file with the CA of all members and clients")
	address := flag.String("listen-http", "127.0.0.1:8080", "address for HTTP requests")
	flag.Parse()
	cfg.PeerTLSFiles, cfg.ClientTLSFiles = files, files

	if err := run(cfg, *address); err != nil {
		log.Fatal(err)
	}
}

// run serves until a signal comes, or something fails.
func run(cfg embed.Config, address string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	member, err := embed.Start(ctx, cfg) // the first start waits until all members are up
	if err != nil {
		return err
	}
	// Close the member last: requests need it to release their locks.
	defer func() { err = errors.Join(err, member.Close()) }()

	mux := http.NewServeMux()
	mux.Handle("POST /bills/{customer}", billHandler(member.Client()))
	mux.Handle("GET /ready", member.HealthHandler())
	server := &http.Server{Addr: address, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	defer server.Close() // cancels the requests that Shutdown has not waited for
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()

	select {
	case err := <-failed:
		return err
	case <-member.Done(): // its disk has failed, for example
		return member.Err()
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

// billHandler bills a customer under that customer's lock.
func billHandler(locks client.RaftLockClient) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		customer := r.PathValue("customer")
		err := client.Do(r.Context(), locks, "bills/"+customer, func(ctx context.Context, token int64) error {
			return bill(ctx, customer, token)
		}, client.WithWait(10*time.Second))
		switch {
		case err == nil:
			fmt.Fprintln(w, "billed")
		case errors.Is(err, client.ErrInvalidArgument):
			http.Error(w, "invalid customer", http.StatusBadRequest)
		default: // no lock in time, a lost lock, or bill has failed
			slog.Warn("billing failed", "customer", customer, "err", err)
			http.Error(w, "billing did not finish", http.StatusServiceUnavailable)
		}
	}
}

// bill stands for your work. It must stop when ctx ends: the lock may be lost. Send the
// token with each write, and let the database refuse smaller ones (see package fence).
func bill(ctx context.Context, customer string, token int64) error {
	slog.Info("billing begins", "customer", customer, "token", token)
	defer slog.Info("billing ends", "customer", customer)
	select {
	case <-time.After(500 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
