package oteltrace_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/oteltrace"
	"github.com/raftlock/raftlock/testcluster"
)

// A checkout takes 8.2 s. Its trace shows why: it waited 8 s for the lock.
func TestSlowLockShowsInTheTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		cluster := testcluster.New(t, 3)
		locks := oteltrace.Wrap(cluster.Client(), provider)

		// An export takes the lock, and keeps it for 8 s.
		_, err := cluster.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "export", TTL: 8 * time.Second})
		if err != nil {
			t.Fatal(err)
		}

		ctx, checkout := provider.Tracer("shop").Start(t.Context(), "checkout")
		err = client.Do(ctx, locks, "invoices", func(context.Context, int64) error {
			time.Sleep(200 * time.Millisecond) // writes the invoice
			return nil
		})
		checkout.End()
		if err != nil {
			t.Fatal(err)
		}

		const want = `
checkout 8.2s
  raftlock.wait 8s raftlock.lock=invoices
  raftlock.hold 200ms raftlock.lock=invoices raftlock.end=released
`
		if got := "\n" + tree(spans.Ended(), trace.SpanID{}, ""); got != want {
			t.Errorf("the trace is%s\nwant%s", got, want)
		}
	})
}

// newProvider returns a provider that keeps its spans. A real one exports them.
func newProvider(t *testing.T) (trace.TracerProvider, *tracetest.SpanRecorder) {
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	t.Cleanup(func() {
		if err := provider.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return provider, spans
}

// tree prints the spans below parent, as a trace viewer would show them.
func tree(spans []sdktrace.ReadOnlySpan, parent trace.SpanID, indent string) string {
	var text strings.Builder
	for _, s := range spans {
		if s.Parent().SpanID() != parent {
			continue
		}
		fmt.Fprintf(&text, "%s%s %v", indent, s.Name(), s.EndTime().Sub(s.StartTime()).Round(100*time.Millisecond))
		for _, a := range s.Attributes() {
			if slices.Contains([]string{"raftlock.lock", "raftlock.holder", "raftlock.end"}, string(a.Key)) {
				fmt.Fprintf(&text, " %s=%s", a.Key, a.Value.AsString())
			}
		}
		text.WriteString("\n" + tree(spans, s.SpanContext().SpanID(), indent+"  "))
	}
	return text.String()
}
