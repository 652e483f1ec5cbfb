// Command nightly is a service of three instances. Each calls client.Once at its start,
// and one of them writes the report that was last due. A real service also calls it at 23:00 UTC.
// Instances that MEMBERS does not name run as clients. Start all three:
//
//	export MEMBERS=n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103
//	go run ./examples/nightly n1 & go run ./examples/nightly n2 & go run ./examples/nightly n3
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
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
	due := time.Now().UTC().Add(-23 * time.Hour).Format(time.DateOnly) // the date of the last 23:00 UTC
	ran, err := client.Once(ctx, member.Client(), "report/"+due, 48*time.Hour, writeReport)
	fmt.Println("ran here:", ran, "error:", err)
	<-ctx.Done() // keep running: the others need this member
}

func writeReport(_ context.Context, token int64) error {
	fmt.Println("this instance writes the report, with token", token)
	return nil
}
