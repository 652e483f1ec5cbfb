// Command service is a billing service that embeds raftlock. Any instance takes any request, and
// only one at a time bills a customer. It also has two scheduled jobs, probes, metrics and the
// status page. This starts a single instance:
//
//	RAFTLOCK_STANDALONE=true RAFTLOCK_LISTEN_CLIENT=127.0.0.1:7001 PAGE_PASSWORD=demo go run ./examples/service
//
// [First steps] explains it, tests it, and deploys it to Kubernetes.
//
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
	_ "time/tzdata" // the image has no zone files

	"github.com/raftlock/raftlock/embed"
)

// drain is how long requests and jobs may go on after a signal.
const drain = 20 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

// run serves until ctx ends, or something fails.
func run(ctx context.Context) error {
	cfg, err := embed.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Logger = slog.Default()
	member, err := embed.Open(cfg) // it does not wait for the cluster, so the probes answer at once
	if err != nil {
		return err
	}

	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	api := serve(cmp.Or(os.Getenv("API_ADDR"), "127.0.0.1:8080"), apiHandler(member.Client(), writeBill), stop)
	defer api.Close()
	admin := serve(cmp.Or(os.Getenv("ADMIN_ADDR"), "127.0.0.1:8081"), adminHandler(member, os.Getenv("PAGE_PASSWORD")), stop)
	defer admin.Close()

	var running sync.WaitGroup
	for _, j := range jobs {
		running.Go(func() {
			select {
			case <-member.Ready():
				stop(j.run(working, member.Client()))
			case <-working.Done():
			}
		})
	}

	select {
	case <-working.Done():
	case <-member.Done(): // its disk has failed, for example
		stop(member.Err())
	}
	if ctx.Err() == nil {
		err = cmp.Or(member.Err(), context.Cause(working))
	}

	grace, cancel := context.WithTimeout(context.Background(), drain)
	defer cancel()
	err = errors.Join(err, api.Shutdown(grace)) // requests finish
	running.Wait()                              // jobs finish
	return errors.Join(err, member.Close())     // another instance gets the vote
}

// serve starts an HTTP server, and calls stop when it ends.
func serve(addr string, handler http.Handler, stop func(error)) *http.Server {
	server := &http.Server{Addr: addr, Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	go func() { stop(server.ListenAndServe()) }()
	return server
}
