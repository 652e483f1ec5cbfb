package fence_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/fence"
)

func ExampleGuard() {
	ctx := context.Background()
	var guard fence.Guard
	balance := 0
	set := func(token int64, to int) {
		err := guard.Do(ctx, "account 7", token, func() error {
			balance = to
			return nil
		})
		fmt.Println(err, balance)
	}
	set(41, 100)
	set(42, 90) // the next holder
	set(41, 80) // the first one again, who was suspended and does not know
	set(42, 70)
	// Output:
	// <nil> 100
	// <nil> 90
	// fence: stale token: resource "account 7" has seen token 42, refused token 41 90
	// <nil> 70
}

// A guard that was made anew is told the token that is stored with the data,
// before anybody else speaks to it.
func ExampleGuard_Check() {
	stored := map[string]int64{"account 7": 42}
	var guard fence.Guard
	for resource, token := range stored {
		if err := guard.Check(resource, token); err != nil {
			fmt.Println(err)
		}
	}
	fmt.Println(guard.Check("account 7", 41))
	// Output:
	// fence: stale token: resource "account 7" has seen token 42, refused token 41
}

func ExampleStaleError() {
	var guard fence.Guard
	err := errors.Join(guard.Check("account 7", 42), guard.Check("account 7", 41))
	if stale, ok := errors.AsType[*fence.StaleError](err); ok {
		fmt.Println(stale.Resource, stale.Token, stale.Greatest, errors.Is(err, fence.ErrStale))
	}
	// Output:
	// account 7 41 42 true
}

// Two readers hold a shared lock, with the tokens 41 and 42. Then a writer gets it.
func ExampleGuard_Admit() {
	var guard fence.Guard
	fmt.Println(guard.Admit("catalog", 42, 41))
	fmt.Println(guard.Admit("catalog", 41, 41)) // the older reader is still valid
	fmt.Println(guard.Admit("catalog", 43, 43)) // the writer
	fmt.Println(errors.Is(guard.Admit("catalog", 42, 41), fence.ErrStale))
	// Output:
	// <nil>
	// <nil>
	// <nil>
	// true
}

// Forget a resource that is deleted for good, so that the guard does not grow.
func ExampleGuard_Forget() {
	var guard fence.Guard
	fmt.Println(guard.Check("upload 7", 42), guard.Len())
	guard.Forget("upload 7")
	fmt.Println(guard.Len())
	// Output:
	// <nil> 1
	// 0
}

func ExampleParseToken() {
	fmt.Println(fence.ParseToken("1795695685863181"))
	_, err := fence.ParseToken("") // the header was missing, for example
	fmt.Println(errors.Is(err, fence.ErrInvalidToken))
	// Output:
	// 1795695685863181 <nil>
	// true
}
