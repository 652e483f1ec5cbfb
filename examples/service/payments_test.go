package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/testcluster"
)

// fakeProvider counts the charges of each order. The zero value is ready.
type fakeProvider struct {
	mu          sync.Mutex
	keys        map[string]bool
	charges     map[string]int
	calls       int
	losesAnswer bool
}

func (f *fakeProvider) charge(ctx context.Context, _, order, idempotencyKey string) error {
	if err := testcluster.Step(ctx); err != nil { // Explore may freeze or kill the process here
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.keys == nil {
		f.keys, f.charges = map[string]bool{}, map[string]int{}
	}
	f.calls++
	if !f.keys[idempotencyKey] {
		f.keys[idempotencyKey] = true
		f.charges[order]++
	}
	if f.losesAnswer {
		return errors.New("the provider's answer is lost")
	}
	return nil
}

// findWrongCharges looks for an order that was charged twice, or has a bill and no charge.
func (f *fakeProvider) findWrongCharges(db *sql.DB) error {
	rows, err := db.Query("SELECT order_id FROM bills")
	if err != nil {
		return err
	}
	defer rows.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	for rows.Next() {
		var order string
		if err := rows.Scan(&order); err != nil {
			return err
		}
		if f.charges[order] != 1 {
			return fmt.Errorf("order %s has a bill, and was charged %d times", order, f.charges[order])
		}
	}
	return rows.Err()
}

func TestRepeatedOrderIsChargedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, db := newService(t, testcluster.New(t, 1).Client())
		payments := &fakeProvider{losesAnswer: true}
		s.payments = payments
		if _, err := s.bill(t.Context(), "ada", "a"); err == nil {
			t.Fatal("an order is billed without the provider's answer")
		}
		payments.losesAnswer = false
		for range 2 {
			if number, err := s.bill(t.Context(), "ada", "a"); number != 1 || err != nil {
				t.Fatalf("the repeat gets bill %d (%v)", number, err)
			}
		}
		if err := payments.findWrongCharges(db); err != nil {
			t.Error(err)
		}
		if payments.calls != 2 {
			t.Errorf("the provider was called %d times, although the last repeat had a bill", payments.calls)
		}
	})
}
