package join

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/oteltrace"
)

// wrapped has the wrappers that we ship, and those that the manual shows.
func wrapped(c client.Client) map[string]client.Client {
	return map[string]client.Client{
		"embedded": wrappers.Plain{Client: c}, "opaque": wrappers.Hide(c),
		"oteltrace": oteltrace.Wrap(c, noop.NewTracerProvider()), "history": history.New().Client(c, "c"),
	}
}

func TestWrappedClientWaitsWhileItsInstanceCountsDown(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Kill(s.Instances()...)
		var calls sync.WaitGroup
		for name, locks := range wrapped(start(s.Deployment, 1)[0].Client()) {
			calls.Go(func() {
				if err := client.Do(t.Context(), locks, name, doNothing); err != nil {
					t.Errorf("Do behind %s: %v", name, err)
				}
			})
			calls.Go(func() {
				if _, err := client.Once(t.Context(), locks, "once/"+name, time.Hour, doNothing); err != nil {
					t.Errorf("Once behind %s: %v", name, err)
				}
			})
		}
		calls.Wait()
	})
}

func TestWrappedClientTellsWhyThereIsNoCluster(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Kill(s.Instances()...)
		for name, locks := range wrapped(start(s.Deployment, 1)[0].Client()) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			if err := client.Do(ctx, locks, name, doNothing); err == nil || !strings.Contains(err.Error(), "i0001.invalid") {
				t.Errorf("behind %s: %v", name, err)
			}
			cancel()
		}
	})
}
