package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// All nine invoices are written, each instance's in its order.
func TestRun(t *testing.T) {
	var out bytes.Buffer
	if err := run(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	for _, name := range []string{"n1", "n2", "n3"} {
		var customers []string
		for i, line := range lines {
			var number int
			var customer, by string
			if _, err := fmt.Sscanf(line, "%d  %s  by %s", &number, &customer, &by); err != nil || number != i+1 {
				t.Fatalf("line %d is %q: %v", i, line, err)
			}
			if by == "billing-"+name {
				customers = append(customers, customer)
			}
		}
		if !slices.Equal(customers, []string{"Ada", "Grace", "Edsger"}) {
			t.Errorf("%s wrote for %v", name, customers)
		}
	}
}

// steppedBook lets faults strike at each write, and notes the tokens that the book accepts.
type steppedBook struct {
	book
	mu     sync.Mutex
	tokens []int64
}

func (b *steppedBook) write(ctx context.Context, token int64, by, customer string) error {
	if err := testcluster.Step(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.book.write(ctx, token, by, customer)
	if err == nil {
		b.tokens = append(b.tokens, token)
	}
	return err
}

func TestInvoicesStayInOrderUnderFaults(t *testing.T) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		shared := &steppedBook{}
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			v := &invoicer{id: p.Name(), locks: p.Client(), book: shared}
			for ctx.Err() == nil {
				_ = v.invoice(ctx, "Ada") // a fault may fail it
				time.Sleep(5 * time.Second)
			}
			return nil
		})
		if len(shared.tokens) == 0 || !slices.IsSorted(shared.tokens) {
			t.Errorf("the book has accepted the tokens %v", shared.tokens)
		}
	}, testcluster.WithSeeds(1, 3))
}

// A crash of the raft leader fails no invoice.
func TestInvoicesSurviveTheLeader(t *testing.T) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		shared := &steppedBook{}
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			v := &invoicer{id: p.Name(), locks: p.Client(), book: shared}
			for {
				if err := v.invoice(ctx, "Ada"); err != nil {
					return err
				}
				time.Sleep(5 * time.Second)
			}
		})
	}, testcluster.WithFaults(testcluster.FaultLeaderCrash), testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Minute))
}

// What a holder sees of a failover: nothing, but that calls take longer.
func TestHolderSurvivesAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		cluster.RequireReleased()
		shared := &book{}
		err := client.Do(t.Context(), cluster.Client(), "invoices", func(ctx context.Context, token int64) error {
			cluster.Restart(cluster.CrashLeader())
			time.Sleep(time.Minute) // several renewals
			return shared.write(ctx, token, "one", "Ada")
		}, client.WithTTL(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
	})
}

// What a holder sees when its machine is cut off: the context of its work ends,
// with client.ErrLockLost, before another instance has the lock.
func TestHolderIsToldWhenItIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		machine := cluster.Client() // of the instance that will be cut off
		shared := &book{}
		two := &invoicer{id: "two", locks: cluster.Client(), book: shared}

		var told time.Time
		lost := make(chan error, 1)
		go func() {
			lost <- client.Do(t.Context(), machine, "invoices", func(ctx context.Context, _ int64) error {
				<-ctx.Done() // a long piece of work, that stops when it is told to
				told = time.Now()
				return nil
			}, client.WithTTL(10*time.Second))
		}()
		synctest.Wait() // it holds the lock

		machine.Cut()
		if err := two.invoice(t.Context(), "Grace"); err != nil { // waits for its turn
			t.Fatal(err)
		}
		next := time.Now()
		if err := <-lost; !errors.Is(err, client.ErrLockLost) {
			t.Errorf("the holder that was cut off ended with %v", err)
		}
		if !told.Before(next) {
			t.Errorf("it was told %v after the next had the lock", told.Sub(next))
		}
	})
}

// A holder that is stopped, as by a long pause for garbage or the move of its
// virtual machine, cannot be told. What it writes when it goes on is refused.
func TestStaleWriterIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		machine := cluster.Client()
		shared := &book{}
		two := &invoicer{id: "two", locks: cluster.Client(), book: shared}

		held, err := client.Hold(t.Context(), machine, "invoices", client.WithTTL(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		machine.Pause()
		if err := two.invoice(t.Context(), "Grace"); err != nil {
			t.Fatal(err)
		}
		// This write was on its way when the machine stopped: nothing of it looks at
		// the lock any more.
		if err := shared.write(t.Context(), held.Token(), "one", "Ada"); !errors.Is(err, fence.ErrStale) {
			t.Errorf("the write of the stale holder ended with %v", err)
		}
		machine.Resume()
		if err := held.Err(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("after the pause the hold says %v", err)
		}
		if len(shared.invoices) != 1 {
			t.Errorf("the book has %v", shared.invoices)
		}
	})
}
