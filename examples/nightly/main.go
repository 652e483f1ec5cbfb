// Command nightly is a service of three instances. Each calls schedule.Run, and one of them
// writes the report at 2:00 UTC, or at the times of SCHEDULE.
// Instances that MEMBERS does not name run as clients. Start all three:
//
//	export MEMBERS=n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103 SCHEDULE='@every 2s'
//	go run ./examples/nightly n1 & go run ./examples/nightly n2 & go run ./examples/nightly n3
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
	name := os.Args[1]                                       // n1, n2, n3, …
	members, err := embed.ParseCluster(os.Getenv("MEMBERS")) // the same for all instances
	if err != nil {
		log.Fatal(err)
	}

	member, err := embed.Start(ctx, embed.Config{Name: name, DataDir: "locks-" + name,
		InitialCluster: members, ListenClient: "127.0.0.1:0", Logger: slog.Default()})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	when := cmp.Or(os.Getenv("SCHEDULE"), "0 2 * * *") // 2:00 UTC
	err = schedule.Run(ctx, member.Client(), "report", when,
		func(ctx context.Context, due time.Time, token int64) error {
			fmt.Println(name, "writes the report for", due.Format(time.RFC3339), "with token", token)
			return nil
		})
	log.Print(err) // Run returns when ctx ends
}
