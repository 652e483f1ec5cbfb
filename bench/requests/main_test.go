//go:build linux

package main

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"
)

// With one customer, a way that does not lock gives two bills the same number.
func TestEachWayLocks(t *testing.T) {
	unlocked := way{name: "unlocked", bill: func(r request, ctx context.Context) error {
		return r.inTx(ctx, func(tx *sql.Tx) error {
			defer time.Sleep(50 * time.Millisecond)
			return r.storeBill(ctx, tx)
		})
	}}
	p := plan{loads: []load{{name: "test", callers: 8, customers: 1}}, ways: append(ways, unlocked), rounds: 1, duration: 100 * time.Millisecond}
	err := p.run(t.Context(), t.Output())
	if errors.Is(err, errNoPostgres) {
		t.Skip(err)
	}
	if err == nil || !strings.Contains(err.Error(), "way unlocked") || !strings.Contains(err.Error(), "the number of another") {
		t.Errorf("got %v, want only the last way to fail", err)
	}
}
