package poll

import (
	"context"
	"time"
)

// Until looks every few milliseconds until something holds.
func Until(ctx context.Context, holds func() bool) error {
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	for !holds() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
