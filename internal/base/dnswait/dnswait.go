// Package dnswait waits for names that DNS does not know yet. A container often starts
// before its own name is published.
package dnswait

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"
)

const (
	pause = 250 * time.Millisecond // between two tries
	quiet = 30 * time.Second       // between two lines of the log
)

// Retry calls try until it no longer fails to look up a host, or until ctx ends. The log
// and the error name that host. log may be nil.
func Retry[T any](ctx context.Context, log *slog.Logger, try func() (T, error)) (T, error) {
	var logged time.Time
	for {
		result, err := try()
		lookup, ok := errors.AsType[*net.DNSError](err)
		if !ok || strings.HasPrefix(lookup.Name, "tcp/") { // Go reports an unknown port in this way
			return result, err
		}
		if log != nil && time.Since(logged) >= quiet {
			log.Warn("waiting for DNS to resolve the listen address; if this persists, check its spelling", "name", lookup.Name, "error", err)
			logged = time.Now()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return result, fmt.Errorf("DNS cannot resolve %q yet: %w: %w", lookup.Name, err, ctx.Err())
		}
	}
}
