package main

import (
	"context"
	"log/slog"
	"time"
)

// A provider takes a customer's money. It cannot check a fencing token, but like real
// payment providers, it charges only once for each idempotency key.
type provider interface {
	charge(ctx context.Context, customer, order, idempotencyKey string) error
}

// mockProvider stands for your provider's SDK. It only takes its time.
type mockProvider struct{}

func (mockProvider) charge(ctx context.Context, customer, order, idempotencyKey string) error {
	slog.Info("charging", "customer", customer, "order", order, "key", idempotencyKey)
	select {
	case <-time.After(300 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
