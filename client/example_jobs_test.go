package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Each instance calls Once every night. One of them writes the report.
func ExampleOnce() {
	locks, stop := cluster()
	defer stop()

	for _, instance := range []string{"web-1", "web-2", "web-3"} {
		ran, err := client.Once(context.Background(), locks, "nightly-report", 20*time.Hour, func(context.Context, int64) error {
			fmt.Println(instance, "writes the report")
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
		if !ran {
			fmt.Println(instance, "has nothing to do")
		}
	}
	// Output:
	// web-1 writes the report
	// web-2 has nothing to do
	// web-3 has nothing to do
}

// Each instance calls Lead at its start. One of them runs the scheduler until it shuts down.
func ExampleLead() {
	locks, stop := cluster()
	defer stop()
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()

	err := client.Lead(ctx, locks, "scheduler", func(ctx context.Context, token int64) error {
		fmt.Println("this instance leads")
		shutDown()   // in a real program, a signal does this
		<-ctx.Done() // also ends if the lock is lost
		fmt.Println("this instance stops leading")
		return nil
	})
	fmt.Println("error:", err)
	// Output:
	// this instance leads
	// this instance stops leading
	// error: <nil>
}

// Watch yields the present holder first, and then each change.
func ExampleWatch() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()
	leader, err := client.Hold(ctx, locks, "scheduler", client.WithClientID("web-2"))
	if err != nil {
		log.Fatal(err)
	}

	var last string
	for lock, err := range client.Watch(ctx, locks, "scheduler") {
		if err != nil {
			log.Print("the leader may have changed: ", err)
			continue
		}
		if lock.OwnerID == last { // a state may come twice
			continue
		}
		if last = lock.OwnerID; last == "" {
			fmt.Println("nobody leads")
			break
		}
		fmt.Println(last, "leads")
		if err := leader.Release(ctx); err != nil { // web-2 shuts down
			log.Fatal(err)
		}
	}
	// Output:
	// web-2 leads
	// nobody leads
}
