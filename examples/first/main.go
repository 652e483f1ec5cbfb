// Command first is the program of the README. It takes one lock, and prints its fencing token.
// It stores its locks in the directory raftlock-data.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := embed.Config{Standalone: true} // one process only: replicas need another mode
	err := embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		return client.Do(ctx, member.Client(), "invoices", func(ctx context.Context, token int64) error {
			fmt.Println("holding the lock, with fencing token", token)
			return nil
		})
	})
	if err != nil {
		log.Fatal(err)
	}
}
