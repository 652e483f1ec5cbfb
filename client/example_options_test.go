package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Skip the work if another instance is at it.
func ExampleNoWait() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()
	other, err := client.Hold(ctx, locks, "cleanup")
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)

	_, err = client.Hold(ctx, locks, "cleanup", client.NoWait())
	if errors.Is(err, client.ErrLockHeld) {
		fmt.Println("another instance cleans up")
	}
	// Output: another instance cleans up
}

// Give up if the lock does not come in time.
func ExampleWithWait() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()
	other, err := client.Hold(ctx, locks, "invoices")
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)

	_, err = client.Hold(ctx, locks, "invoices", client.WithWait(50*time.Millisecond))
	if errors.Is(err, client.ErrTimeout) {
		fmt.Println("try again later")
	}
	// Output: try again later
}

// If this process dies, the lock is free after five minutes. The work may take longer: Hold
// renews the lock.
func ExampleWithTTL() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()

	held, err := client.Hold(ctx, locks, "import", client.WithTTL(5*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	defer held.Release(ctx)
	fmt.Println("more than the default is left:", time.Until(held.Lock().ExpiresAt) > 30*time.Second)
	// Output: more than the default is left: true
}

// Name the holder, so that operators find it in raftlock ls and in errors.
func ExampleWithClientID() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()

	held, err := client.Hold(ctx, locks, "invoices", client.WithClientID("web-2"))
	if err != nil {
		log.Fatal(err)
	}
	defer held.Release(ctx)
	fmt.Println("held by", held.Lock().OwnerID)
	// Output: held by web-2
}

// Tell other instances where the holder is.
func ExampleWithMetadata() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()
	held, err := client.Hold(ctx, locks, "scheduler", client.WithMetadata(map[string]string{"address": "10.0.0.2:8080"}))
	if err != nil {
		log.Fatal(err)
	}
	defer held.Release(ctx)

	lock, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "scheduler"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lock.Metadata["address"])
	// Output: 10.0.0.2:8080
}

// An urgent job passes one that has waited longer.
func ExampleWithPriority() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()
	busy, err := client.Hold(ctx, locks, "printer")
	if err != nil {
		log.Fatal(err)
	}

	var jobs sync.WaitGroup
	submit := func(job string, priority int32) {
		err := client.Do(ctx, locks, "printer", func(context.Context, int64) error {
			fmt.Println(job)
			return nil
		}, client.WithPriority(priority))
		if err != nil {
			log.Fatal(err)
		}
	}
	jobs.Go(func() { submit("newsletter", 0) })
	awaitWaiters(locks, "printer", 1)
	jobs.Go(func() { submit("boarding pass", 10) })
	awaitWaiters(locks, "printer", 2)

	if err := busy.Release(ctx); err != nil {
		log.Fatal(err)
	}
	jobs.Wait()
	// Output:
	// boarding pass
	// newsletter
}

// awaitWaiters returns when a lock's queue has that length.
func awaitWaiters(locks client.RaftLockClient, name string, waiters int32) {
	for ; ; <-time.After(time.Millisecond) {
		lock, err := locks.GetLockInfo(context.Background(), &client.GetLockInfoRequest{LockID: name})
		if err != nil {
			log.Fatal(err)
		}
		if lock.WaiterCount == waiters {
			return
		}
	}
}

// A transfer needs both accounts.
func ExampleAnd() {
	locks, stop := cluster()
	defer stop()

	err := client.Do(context.Background(), locks, "account/17", func(ctx context.Context, _ int64) error {
		for lock, err := range client.Locks(ctx, locks, &client.LockFilter{LockIDPattern: "account/*"}) {
			if err != nil {
				return err
			}
			fmt.Println(lock.LockID, "is held by", lock.OwnerID)
		}
		return nil
	}, client.And("account/42"), client.WithClientID("web-2"))
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// account/17 is held by web-2
	// account/42 is held by web-2
}

// Two readers hold the lock together. A writer does not get it meanwhile.
func ExampleShared() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()

	for reader := range 2 {
		held, err := client.Hold(ctx, locks, "catalog", client.Shared())
		if err != nil {
			log.Fatal(err)
		}
		defer held.Release(ctx)
		fmt.Println("reader", reader, "reads")
	}
	_, err := client.Hold(ctx, locks, "catalog", client.NoWait())
	fmt.Println("the writer is refused:", errors.Is(err, client.ErrLockHeld))
	// Output:
	// reader 0 reads
	// reader 1 reads
	// the writer is refused: true
}

// At most two films are encoded at a time.
func ExamplePermits() {
	locks, stop := cluster()
	defer stop()
	ctx := context.Background()

	for film := range 3 {
		held, err := client.Hold(ctx, locks, "encoder", client.Permits(1, 2), client.NoWait())
		if errors.Is(err, client.ErrLockHeld) {
			fmt.Println("film", film, "gets no permit")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		defer held.Release(ctx)
		fmt.Println("film", film, "is encoded")
	}
	// Output:
	// film 0 is encoded
	// film 1 is encoded
	// film 2 gets no permit
}
