package watchlog

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
)

func glob(pattern, id string) bool {
	ok, err := path.Match(pattern, id)
	return ok && err == nil
}

func newLog(t *testing.T, limit int, match func(pattern, id string) bool) *Log {
	life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		life.End(lifetime.ErrClosed)
		life.Wait()
	})
	return New(life, limit, match)
}

func start(t *testing.T, l *Log, pattern string) *Watch {
	t.Helper()
	w, ok := l.Start(t.Context(), "", pattern)
	if !ok {
		t.Fatal("the log is full")
	}
	return w
}

func between(t *testing.T, w *Watch, after, upTo int64, want string) {
	t.Helper()
	if got := fmt.Sprint(w.Between(after, upTo)); got != want {
		t.Errorf("after %d and up to %d: %s, want %s", after, upTo, got, want)
	}
}

func isClosed(c <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestBetween(t *testing.T) {
	l := newLog(t, 10, glob)
	l.Record(10, []string{"a1"}) // nobody watches yet
	w := start(t, l, "a*")
	l.Record(13, []string{"a3", "b", "a2"})
	l.Record(100, nil)
	l.Record(101, []string{"a3"})
	between(t, w, 9, 101, "[] false")
	between(t, w, 10, 101, "[a2 a3] true")
	between(t, w, 13, 100, "[] true")
	between(t, w, 13, 101, "[a3] true")
	between(t, w, 101, 101, "[] true")
	between(t, w, 101, 100, "[] false") // a revision of another cluster
	between(t, w, 102, 102, "[] false")
	l.Reset(200)
	between(t, w, 101, 200, "[] false")
	between(t, w, 200, 200, "[] true")
}

func TestLogIsBounded(t *testing.T) {
	l := newLog(t, 10, glob)
	w := start(t, l, "a")
	var revision int64
	record := func(n int) {
		for range n {
			revision++
			l.Record(revision, []string{"a"})
		}
	}
	record(2 * kept)
	between(t, w, revision-kept, revision, "[a] true")
	between(t, w, revision-kept-1, revision, "[] false")
	w.End()
	record(kept)
	w = start(t, l, "a")
	between(t, w, revision-kept, revision, "[a] true")
	w.End()
	record(kept + 1)
	if len(l.mu.changes) != 0 {
		t.Errorf("it keeps %d changes for nobody", len(l.mu.changes))
	}
}

func TestNext(t *testing.T) {
	for _, pattern := range []string{"a1", "a?"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLog(t, 10, glob)
			l.Reset(1)
			w, gone := start(t, l, pattern), start(t, l, pattern)
			next := w.Next(1)
			gone.Next(1)
			gone.End()
			if l.Record(2, []string{"b"}); isClosed(next) {
				t.Errorf("%s: another lock wakes it", pattern)
			}
			if l.Record(3, []string{"a1"}); !isClosed(next) {
				t.Errorf("%s: its lock does not wake it", pattern)
			}
			if !isClosed(w.Next(2)) || !isClosed(w.Next(0)) || isClosed(w.Next(3)) {
				t.Errorf("%s: it waits for a change that has happened, or does not for the next", pattern)
			}
			next = w.Next(3)
			if l.Reset(9); !isClosed(next) {
				t.Errorf("%s: a snapshot does not wake it", pattern)
			}
			w.Next(9)
			if w.End(); len(l.mu.names)+len(l.mu.patterns) != 0 {
				t.Errorf("%s: an alarm is left", pattern)
			}
		})
	}
}

func TestSlowPatternsDoNotHoldUpTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := make(chan struct{})
		l := newLog(t, 10, func(string, string) bool { <-slow; return false })
		next := start(t, l, "a*").Next(0)
		l.Record(1, []string{"b"})
		synctest.Wait()
		l.Record(2, make([]string, kept))
		l.Record(3, []string{"a"})
		if !isClosed(next) || len(l.mu.unmatched) != 0 {
			t.Errorf("the watch sleeps, or %d changes wait to be matched", len(l.mu.unmatched))
		}
		close(slow)
	})
}

// Matching thousands of patterns with thousands of changes can take hours. It must not keep
// other watches asleep when those who asked for it have gone.
func TestPatternsOfWatchesThatHaveEndedAreNotMatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const patterns, cost = 1000, time.Second
		l := newLog(t, patterns, func(pattern, id string) bool {
			if pattern != "a*" {
				time.Sleep(cost)
			}
			return glob(pattern, id)
		})
		var gone []*Watch
		for i := range patterns {
			gone = append(gone, start(t, l, fmt.Sprint("*", i)))
			gone[i].Next(0)
		}
		l.Record(1, []string{"b"})
		synctest.Wait()
		for _, w := range gone {
			w.End()
		}
		next := start(t, l, "a*").Next(1)
		l.Record(2, []string{"a"})
		begun := time.Now()
		if <-next; time.Since(begun) > cost {
			t.Errorf("the watch is woken after %v", time.Since(begun))
		}
	})
}

// One costly pattern can take seconds for a burst of changes.
func TestMatchingOfAPatternEndsWithItsWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *Watch
		matched := 0
		l := newLog(t, 1, func(string, string) bool {
			if matched++; matched == 1 {
				w.End()
			}
			return false
		})
		w = start(t, l, "a*")
		w.Next(0)
		l.Record(1, make([]string, kept))
		if synctest.Wait(); matched > kept/100 {
			t.Errorf("%d changes are matched for nobody", matched)
		}
	})
}

func TestWatchStopsMatchingWhenItsCallEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		matched := 0
		l := newLog(t, 1, func(string, string) bool { matched++; cancel(); return false })
		w, _ := l.Start(ctx, "", "a*")
		l.Record(1, []string{"b", "c", "d"})
		between(t, w, 0, 1, "[] false")
		if !isClosed(w.Next(0)) || matched != 1 {
			t.Errorf("the watch sleeps, or has matched %d changes", matched)
		}
	})
}

func TestWatchesAreBounded(t *testing.T) {
	l := newLog(t, 1, glob)
	w := start(t, l, "")
	if _, ok := l.Start(t.Context(), "", ""); ok {
		t.Error("a second watch is admitted")
	}
	w.End()
	start(t, l, "")
}

func TestOneIdentityLeavesWatchesForOthers(t *testing.T) {
	l := newLog(t, 16, glob)
	startAll := func(identity string) (started []*Watch) {
		for {
			w, ok := l.Start(t.Context(), identity, "")
			if !ok {
				return started
			}
			started = append(started, w)
		}
	}
	for range 2 {
		eve, ada, host := startAll("eve"), startAll("ada"), startAll("")
		if len(eve) != 12 || len(ada) != 3 || len(host) != 1 {
			t.Errorf("eve has %d watches, ada %d, and the host %d", len(eve), len(ada), len(host))
		}
		for _, w := range slices.Concat(eve, ada, host) {
			w.End()
		}
	}
}

// Each star costs a step for each change.
func TestStarsInARowAreMatchedAsOne(t *testing.T) {
	var matched string
	l := newLog(t, 1, func(pattern, id string) bool { matched = pattern; return glob(pattern, id) })
	w := start(t, l, strings.Repeat("*", 1000)+"a***b*")
	l.Record(1, []string{"ab", "ba"})
	if between(t, w, 0, 1, "[ab] true"); matched != "*a*b*" {
		t.Errorf("the pattern has %d bytes", len(matched))
	}
}
