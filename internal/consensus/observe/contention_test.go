package observe_test

import (
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func newRecorder() *observe.Recorder {
	return observe.New(clock.Of(nil), slog.New(slog.DiscardHandler))
}

// handOver records a grant that ends, and a waiter that gets its lock.
func handOver(r *observe.Recorder, at time.Time, lock, holder string, waited time.Duration, how fsm.EndKind) {
	r.Applied(&command.Entry{Wall: at.UnixMicro()}, &fsm.Outcome{
		Events: []fsm.Event{{Kind: fsm.Granted, Lock: command.Lock{ID: lock}}}, Waits: []fsm.Wait{{Waited: waited.Microseconds()}},
		Ends: []fsm.End{{Lock: lock, Owner: holder, Held: waited.Microseconds(), How: how}}, Expired: 1,
	})
}

func TestHotLockStandsOutAmongManyNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		for i := range 500 {
			handOver(r, time.Now(), fmt.Sprint("early-", i), "web", 50*time.Millisecond, fsm.Released)
		}
		for i := range 60_000 {
			handOver(r, time.Now(), fmt.Sprint("order-", i), "web", 10*time.Millisecond, fsm.Released)
			if i%20 == 0 && i > 1000 { // each of its waits is shorter than those of the others
				handOver(r, time.Now(), "hot", "web", 2*time.Millisecond, fsm.Released)
			}
		}
		time.Sleep(time.Minute)
		handOver(r, time.Now(), "later", "web", time.Millisecond, fsm.Released)
		top := r.History().Contended
		if hot := top[0]; hot.LockId != "hot" || hot.Waits < 2900 || hot.Waits > 2949 || len(top) != 33 {
			t.Errorf("the first of %d locks is %v", len(top), hot)
		}
	})
}

func TestContentionIsThatOfTheLastHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder()
		handOver(r, time.Now(), "a", "early", 9*time.Second, fsm.Released)
		time.Sleep(30 * time.Minute)
		handOver(r, time.Now(), "a", "late", time.Second, fsm.Released)
		if a := r.History().Contended[0]; a.Waits != 2 || a.LongestHolder != "early" || a.WaitSeconds[29] != 9 || a.WaitSeconds[59] != 1 {
			t.Errorf("after half an hour: %v", a)
		}
		time.Sleep(30 * time.Minute)
		h := r.History()
		if a := h.Contended[0]; a.Waits != 1 || a.LongestHolder != "late" || time.Since(h.Since.AsTime()) != 59*time.Minute {
			t.Errorf("after an hour: %v", h)
		}
		r.Skipped()
		if h := r.History(); len(h.Contended) != 0 || time.Since(h.Since.AsTime()) != 0 {
			t.Errorf("after a snapshot: %v", h)
		}
	})
}

// BenchmarkHistoryOfAMillionNames has the longest names. Each lock makes somebody wait, and expires.
func BenchmarkHistoryOfAMillionNames(b *testing.B) {
	const names = 1_000_000
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / (1 << 20)
	}
	for b.Loop() {
		before, r, begun := heap(), newRecorder(), time.Now()
		for i := range time.Duration(names) {
			handOver(r, begun.Add(time.Hour/names*i), fmt.Sprintf("%7s%249d", []string{"", ":group:"}[i%2], i), fmt.Sprintf("%256d", i), time.Second, fsm.Expired)
		}
		b.ReportMetric(heap()-before, "MiB")
		runtime.KeepAlive(r)
	}
}
