// Command partitions is the service of docs/guides/groups.md. Its instances elect a leader, and spread
// 60 partitions among them. Any of them answers any request, and forwards it if need be:
//
//	RAFTLOCK_STANDALONE=true go run ./examples/partitions
//	curl localhost:8080/leader localhost:8080/partitions/7
//	curl --data hello localhost:8080/partitions/7
//	curl localhost:8080/partitions/7/events
//
// Several instances need a mode, such as Join with the variables in docs/guides/other-setups.md.
// Give each an ADDR at which the others reach it.
package main

import (
	"cmp"
	"context"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/embed"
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
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("ADDR"), "127.0.0.1:8080"))
	if err != nil {
		return err
	}
	defer listener.Close()
	member, err := embed.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer member.Close()

	transport := &http.Transport{DialContext: (&net.Dialer{Timeout: 2 * time.Second}).DialContext}
	return newService(member.Client(), member.Name(), listener.Addr().String(), transport).serve(ctx, listener)
}
