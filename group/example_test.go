package group_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/group"
)

// Every instance runs the election, and any of them can look up the leader's address.
func ExampleNewElection() {
	// A service would use the Client of embed.Start, or client.Dial.
	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage()})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	election := group.NewElection(node.Client(), "billing",
		group.WithID("web-1"), group.WithMetadata(map[string]string{"address": "web-1:8080"}))

	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()
	err = election.Run(ctx, func(ctx context.Context, token int64) error {
		leader, err := election.Leader(ctx)
		fmt.Println(election.IsLeader(), leader.ID, leader.Metadata["address"])
		shutDown() // a real instance leads until it gets a signal
		return err
	})
	fmt.Println("error:", err)
	// Output:
	// true web-1 web-1:8080
	// error: <nil>
}

// Every instance makes the same call. This one is alone, so it gets all partitions.
func ExampleSpread() {
	// A service would use the Client of embed.Start, or client.Dial.
	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage()})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx, shutDown := context.WithCancel(context.Background())
	partitions, started := []string{"orders-0", "orders-1", "orders-2"}, make(chan string, 3)
	go func() {
		defer shutDown()
		for range partitions {
			fmt.Println("consuming", <-started)
		}
	}()

	err = group.Spread(ctx, node.Client(), "billing", partitions, func(ctx context.Context, partition string, token int64) error {
		started <- partition
		<-ctx.Done() // the partition moves, its lock is lost, or the instance shuts down
		return nil
	})
	fmt.Println(err)
	// Unordered output:
	// consuming orders-0
	// consuming orders-1
	// consuming orders-2
	// context canceled
}

// A new instance takes over running items only after it has been in the group for the delay.
func ExampleWithSticky() {
	// A service would use the Client of embed.Start, or client.Dial.
	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage()})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()
	consume := func(ctx context.Context, partition string, token int64) error {
		fmt.Println("consuming", partition)
		shutDown() // real work runs until ctx is cancelled
		return nil
	}

	const delay = 100 * time.Millisecond // in production, about a minute
	err = group.Spread(ctx, node.Client(), "billing", []string{"orders-0"}, consume, group.WithSticky(delay))
	fmt.Println(err)
	// Output:
	// consuming orders-0
	// context canceled
}
