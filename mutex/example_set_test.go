package mutex_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/mutex"
)

// Goroutines that share a Set take turns.
func ExampleNew() {
	// A service would use the Client of embed.Start, or client.Dial.
	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage()})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx := context.Background()
	carts := mutex.New(node.Client())
	defer carts.Close(ctx)

	items := 0
	var requests sync.WaitGroup
	for range 10 {
		requests.Go(func() {
			err := carts.Do(ctx, "cart/17", func(ctx context.Context, token int64) error {
				items++ // real work passes ctx and token to its store
				return nil
			})
			if err != nil {
				fmt.Println(err)
			}
		})
	}
	requests.Wait()
	fmt.Println(items, "items")
	// Output: 10 items
}

// Consecutive callers reuse one grant, until one of them fails.
func ExampleKeep() {
	// A service would use the Client of embed.Start, or client.Dial.
	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage()})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx := context.Background()
	carts := mutex.New(node.Client(), mutex.Keep(time.Minute))
	defer carts.Close(ctx)

	var last int64
	for _, result := range []error{nil, errors.New("write timed out"), nil} {
		err := carts.Do(ctx, "cart/17", func(_ context.Context, token int64) error {
			fmt.Print("new token: ", token > last)
			last = token
			return result
		})
		fmt.Println(", error:", err)
	}
	// Output:
	// new token: true, error: <nil>
	// new token: false, error: write timed out
	// new token: true, error: <nil>
}
