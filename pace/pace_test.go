package pace

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// congestProcess makes all new work wait until the end of the test.
func congestProcess(t *testing.T) {
	usual := process
	process = &pacer{probing: true}
	t.Cleanup(func() { process = usual })
}

func TestWaitReturnsTheErrorOfItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if err := Wait(ctx); err != nil {
		t.Errorf("before the end: %v", err)
	}
	if cancel(); !errors.Is(Wait(ctx), context.Canceled) {
		t.Error("an ended context passes")
	}
}

func TestHandlerSkipsOnlyRequestsThatEndWhileTheyWait(t *testing.T) {
	status := func(ctx context.Context) int {
		w := httptest.NewRecorder()
		Handler(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		return w.Code
	}
	if got := status(t.Context()); got != http.StatusNotFound {
		t.Errorf("an ordinary request gets %d", got)
	}
	congestProcess(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if got := status(ctx); got != http.StatusServiceUnavailable {
		t.Errorf("a request that has ended gets %d", got)
	}
}

func TestNothingWaitsInVirtualTime(t *testing.T) {
	congestProcess(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := Wait(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestRunnableGoroutineIsSeen(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var stop atomic.Bool
	go func() {
		for !stop.Load() {
		}
	}()
	if isRunQueueEmpty() {
		t.Error("the run queue seems empty")
	}
	for stop.Store(true); !isRunQueueEmpty(); {
		runtime.Gosched()
	}
}

func BenchmarkIdleWait(b *testing.B) {
	for b.Loop() {
		if err := Wait(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
