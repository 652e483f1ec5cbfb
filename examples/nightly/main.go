// Command nightly is a service of three instances. Each calls nightly at the same time,
// and one of them writes the report. Start all three:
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
	member, err := embed.Start(ctx, embed.Config{ // waits until all three are up
		Name: name, DataDir: "locks-" + name, InitialCluster: members, Logger: slog.Default(),
		ListenClient: "127.0.0.1:0", // instances that MEMBERS does not name become clients
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	if err := nightly(ctx, member.Client(), time.Now(), writeReport); err != nil { // also call this at 2:00, on every instance
		log.Print(err)
	}
	<-ctx.Done() // the service runs on: the others need its member
}

// nightly has the report of this night written, if no other instance has done it.
func nightly(ctx context.Context, locks client.RaftLockClient, now time.Time, write func(ctx context.Context, token int64) error) error {
	tonight := "report/" + now.Format(time.DateOnly)
	ran, err := client.Once(ctx, locks, tonight, 48*time.Hour, write)
	if err == nil && !ran {
		fmt.Println("another instance has written the report")
	}
	return err
}

func writeReport(_ context.Context, token int64) error {
	fmt.Println("this instance writes the report, with token", token)
	return nil
}
