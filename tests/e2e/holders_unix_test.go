//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// resource is what a lock protects: it takes no write with a token smaller than
// one it has seen.
type resource struct {
	mu   sync.Mutex
	last int64
}

func (r *resource) write(token int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if token < r.last {
		return false
	}
	r.last = token
	return true
}

// A holder's process is stopped for longer than its TTL. When it goes on it sees
// at its first look that the lock is lost, and nothing that it still does with it
// succeeds.
func TestStoppedHolderIsTold(t *testing.T) {
	t.Parallel()
	f := serving(t, 3)
	c := dial(t, f.endpoints())
	holder := f.program("holder")
	const ttl = time.Second
	var held answer
	f.eventually("the holder has the lock", func() bool { // a busy machine may cost it so short a TTL
		if held, _ = holder.call(request{Op: "hold", Lock: "a", TTL: ttl}); held.Version == 0 {
			return false
		}
		a, alive := holder.call(request{Op: "look"})
		return alive && a.Error == ""
	})
	var r resource
	if !r.write(held.Version) {
		t.Fatal("the holder's write is refused")
	}
	if err := holder.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	next, err := c.Acquire(within(t), &client.AcquireRequest{
		LockID: "a", ClientID: "next", RequestID: "r", Wait: true, TTL: longTTL, WaitTimeout: longTTL,
	})
	if err != nil {
		t.Fatal(err)
	}
	if !r.write(next.Lock.Version) {
		t.Errorf("the write of the next holder, token %d, is refused after token %d", next.Lock.Version, held.Version)
	}
	looked := make(chan answer, 1)
	go func() {
		a, _ := holder.call(request{Op: "look"})
		looked <- a
	}()
	if err := holder.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if a := <-looked; !a.is("lost") {
		t.Errorf("the first look of who was stopped: %+v", a)
	}
	if a := holder.await(eventLost); !a.is("lost") {
		t.Errorf("the hold ended with %+v", a)
	}
	for _, op := range []string{"renew", "release"} {
		a, alive := holder.call(request{Op: op, Lock: "a", Client: held.Owner, Version: held.Version, TTL: ttl})
		if !alive || !a.is("not owner") {
			t.Errorf("%s with the old token: %+v", op, a)
		}
	}
	if r.write(held.Version) {
		t.Error("the resource took the write of who was stopped")
	}
	if got := info(t, c, "a"); got.OwnerID != "next" || got.Version != next.Lock.Version {
		t.Errorf("in the end %+v", got)
	}
}

// Holders are cut off from the cluster. Each hold has ended when the next holder is
// granted the lock. TestThousandLosses of package client checks the exact instants, in
// virtual time.
func TestLongCutOffHoldersEndFirst(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	f := serving(t, 3)
	c := dial(t, f.endpoints())
	var w wires
	cut := dial(t, f.endpoints(), w.option())
	helds := make([]*client.Held, 50)
	var next sync.WaitGroup
	defer next.Wait()
	for i := range helds {
		lock := fmt.Sprint("lock-", i)
		held, err := client.Hold(within(t), cut, lock, client.WithTTL(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		helds[i] = held
		next.Go(func() {
			got, err := c.Acquire(within(t), &client.AcquireRequest{
				LockID: lock, ClientID: "next", RequestID: "r", Wait: true, TTL: longTTL, WaitTimeout: longTTL,
			})
			if err != nil || got.Lock.Version <= held.Token() {
				t.Errorf("the next holder of %s: %+v, %v", lock, got.Lock, err)
			}
			if err := held.Err(); !errors.Is(err, client.ErrLockLost) || held.Context().Err() == nil {
				t.Errorf("%s is granted again, and its old hold says %v", lock, err)
			}
		})
	}
	for i, held := range helds {
		f.eventually("the next holder waits", func() bool { return info(t, c, fmt.Sprint("lock-", i)).WaiterCount == 1 })
		if err := held.Err(); err != nil {
			t.Errorf("hold %d, before it is cut off: %v", i, err)
		}
	}
	w.mute.Store(true)
	w.deaf.Store(true)
}
