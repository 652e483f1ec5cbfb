// Command nightly is a service of three instances. Each calls schedule.Run, and one of them
// writes the report at 2:00 UTC, or at the times of SCHEDULE.
// Start all three, and found their cluster once:
//
//	export PEERS=127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103 SCHEDULE='@every 2s'
//	export LOCK_SECRET=$(go run ./cmd/raftlock secret)
//	go run ./examples/nightly n1 & go run ./examples/nightly n2 & go run ./examples/nightly n3 &
//	echo $LOCK_SECRET | go run ./cmd/raftlock init --endpoints $PEERS --secret-file /dev/stdin --pause 0s --timeout 2m
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/schedule"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	name := os.Args[1] // n1, n2, n3, …

	member, err := embed.Start(ctx, embed.Config{Join: []string{os.Getenv("PEERS")},
		Secret: os.Getenv("LOCK_SECRET"), DataDir: "locks-" + name, Logger: slog.Default()})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	when := cmp.Or(os.Getenv("SCHEDULE"), "0 2 * * *") // 2:00 UTC
	err = schedule.Run(ctx, member.Client(), "report", when,
		func(ctx context.Context, due time.Time, token int64) error {
			fmt.Println(name, "writes the report for", due.Format(time.RFC3339), "with token", token)
			return nil
		}, schedule.WithDrain(time.Minute)) // at a shutdown, a run gets this long to finish
	log.Print(err) // Run returns when ctx ends
}
