package mandate

import (
	"testing"
	"time"
)

func TestWatchBeginsAgainAfterAnInterruption(t *testing.T) {
	var w Watch
	see := func(version string, second int64, want time.Duration, sawWrite bool) {
		t.Helper()
		if w.Saw(version, time.Unix(second, 0), time.Time{}, time.Minute); w.Unchanged != want || w.SawWrite != sawWrite {
			t.Errorf("at %d s: %+v", second, w)
		}
	}
	see("a", 1, 0, false)
	see("a", 4, 3*time.Second, false)
	see("a", 14, 9*time.Second, false)
	see("b", 15, 0, true)
	see("b", 18, 3*time.Second, true)
	w.Failed(time.Unix(19, 0))
	see("c", 20, 0, false)
	see("d", 21, 0, true)
	see("d", 24, 3*time.Second, true)
	see("d", 55, 0, false) // it was frozen
}

func TestWatchNotesWhenItLostSightOfTheRecord(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	var w Watch
	if w.Failed(at(1)); !w.TrustsClosed() || w.TrustsPair(time.Time{}) {
		t.Error("waiting for the database at the start counts, or a new process trusts a pair")
	}
	w.Saw("a", at(2), time.Time{}, time.Minute)
	if w.Saw("a", at(12), at(10), time.Minute); !w.TrustsPair(at(10)) {
		t.Error("a follower's rare reads count")
	}
	if w.Saw("a", at(18), at(10), time.Minute); w.TrustsPair(at(10)) || !w.TrustsPair(at(19)) {
		t.Error("a slow answer does not count, or counts after a leader was heard")
	}
	if w.Failed(at(20)); w.TrustsPair(at(19)) || w.TrustsClosed() {
		t.Error("a failure does not count")
	}
}
