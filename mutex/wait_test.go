package mutex_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/mutex"
)

func TestWithWaitLimitsOnlyTheWait(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		defer l.holdElsewhere("elsewhere")()
		long := start(func() error { return p.Do(l.Context(), "here", lasting(5*time.Second)) })
		for _, name := range []string{"here", "elsewhere"} {
			begun := time.Now()
			err := p.Do(l.Context(), name, nothing)
			l.is(name, err, client.ErrTimeout, client.ErrLockHeld)
			if took := time.Since(begun); took != time.Second || errors.Is(err, context.DeadlineExceeded) {
				l.Errorf("%s: got %v after %v", name, err, took)
			}
		}
		l.must(<-long)
	}, mutex.WithWait(time.Second))
}

func TestTimeoutTellsAHolderFromAnOutage(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		defer l.holdElsewhere("a")()
		check := func(wait time.Duration, meanwhile func(), held bool, text string) {
			var calls []<-chan error
			for range 3 {
				calls = append(calls, start(func() error { return p.Do(l.within(wait), "a", nothing) }))
			}
			meanwhile()
			for _, done := range calls {
				err := <-done
				l.is("Do", err, client.ErrTimeout, context.DeadlineExceeded)
				if errors.Is(err, client.ErrLockHeld) != held || errors.Is(err, context.Canceled) || !strings.HasSuffix(err.Error(), text) {
					l.Errorf("after %v: got %v, want %q", wait, err, text)
				}
			}
		}
		check(10*time.Millisecond, func() {}, true, "held by other")
		check(3*time.Second, func() {}, true, "held by other")
		check(3*time.Second, p.machine.Cut, false, "no answer from the cluster")
		p.machine.Mend()
	})
}

func TestTimeoutTellsThatTheCallerHoldsTheLock(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		err := client.Do(l.Context(), p.machine, "a", func(ctx context.Context, _ int64) error { return p.Do(ctx, "a", nothing) })
		if !errors.Is(err, client.ErrLockHeld) || !strings.Contains(err.Error(), "already holds") {
			l.Errorf("got %v", err)
		}
	}, mutex.WithWait(time.Second))
}
