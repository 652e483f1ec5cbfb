package mandate

import (
	"testing"
	"time"
)

func TestWatchCountsOnlyTimeBetweenAnswers(t *testing.T) {
	var w Watch
	see := func(version string, second int64) { w.Saw(version, time.Unix(second, 0), 6*time.Second) }
	see("a", 1)
	see("a", 4)
	w.Failed(0)
	see("a", 100)
	if see("a", 200); w.Unchanged != 9*time.Second {
		t.Errorf("unchanged for %v", w.Unchanged)
	}
	if see("b", 201); w.Unchanged != 0 {
		t.Errorf("a new version is unchanged for %v", w.Unchanged)
	}
}
