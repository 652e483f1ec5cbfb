package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

var oldFlag = flag.String("e2e.old", "", "the command raftlock of a build without shared locks, for TestLongUpgrade…")

// oldArena is a cluster of the older build, and the command of this one.
func oldArena(t *testing.T) (a *arena, current string) {
	if *oldFlag == "" {
		t.Skip("needs the command of an older build: -e2e.old=PATH")
	}
	current = buildTortureCommand(t)
	a = newArena(t, *oldFlag, "", layout{instances: 3, voters: 3, fixed: true})
	a.bin = current
	return a, current
}

// replace restarts a member with another build.
func (a *arena) replace(s *server, bin string) {
	a.t.Helper()
	if err := s.close(); err != nil {
		a.t.Fatal(err)
	}
	s.bin = bin
	if err := s.start(); err != nil {
		a.t.Fatal(err)
	}
	a.awaitAll()
	a.settle()
}

// readTwice asks one member for two shares of a new lock, and returns the first error.
func (a *arena) readTwice(s *server) error {
	locks, err := client.Dial(client.Config{Endpoints: []string{a.clients[s.name].addr()}})
	if err != nil {
		return err
	}
	defer locks.Close() // always nil
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	lock := client.NewClientID("catalog")
	for i := 0; i < 2 && err == nil; i++ {
		_, err = locks.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "reader", RequestID: fmt.Sprint(i), Limit: client.Unlimited, TTL: time.Second})
	}
	return err
}

// Members are upgraded one after the other, while the customers ask for shares all the
// time. Before the last one is upgraded, a share is refused or granted alone.
func TestLongUpgradeWithShares(t *testing.T) {
	a, current := oldArena(t)
	for _, next := range a.servers {
		for _, s := range a.servers {
			a.eventually(s.name+" refuses the second reader", func() error {
				err := a.readTwice(s)
				if err == nil {
					t.Fatalf("%s has granted two shares before %s was upgraded", s.name, next.name)
				}
				if e, ok := errors.AsType[*client.ClientError](err); errors.Is(err, client.ErrLockHeld) || ok && e.Details["upgrade"] != "" {
					t.Logf("before the upgrade of %s, %s says: %v", next.name, s.name, err)
					return nil
				}
				return err
			})
		}
		a.replace(next, current)
	}
	for _, s := range a.servers {
		a.eventually(s.name+" grants two shares", func() error { return a.readTwice(s) })
	}
	for ; a.rounds < 2; a.rounds++ {
		a.round()
	}
	a.finish()

	// After the first share, the older build stops.
	s := a.servers[0]
	s.bin = *oldFlag
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	s.mayEnd("newer")
	if !s.awaitEnd(recovery) || s.sick == 0 {
		t.Error("the older build runs on a log with shares")
	}
}

// A cluster that has never had a share can go back to the older build.
func TestLongUpgradeAndBack(t *testing.T) {
	a, current := oldArena(t)
	for _, g := range a.customers {
		g.end()
	}
	a.customers = nil
	for _, bin := range []string{current, *oldFlag} {
		for _, s := range a.servers {
			a.replace(s, bin)
		}
	}
	a.awaitEqual()
}
