package group

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// maxReasons is how many changes of the group one line names.
const maxReasons = 5

// rebalanceLog sums up a rebalance at one instance in one line. Any goroutine may count.
type rebalanceLog struct {
	started, moved, removed atomic.Int64

	reasons []string  // the latest changes of the group
	changed time.Time // of the last reason
	counted int64     // at the last flush
	active  time.Time // when that sum last grew
}

func (l *rebalanceLog) stopped(cause error) {
	if errors.Is(cause, ErrMoved) {
		l.moved.Add(1)
	} else if errors.Is(cause, ErrRemoved) {
		l.removed.Add(1)
	}
}

func (l *rebalanceLog) sum() int64 { return l.started.Load() + l.moved.Load() + l.removed.Load() }

// compare notes how the instances have changed.
func (l *rebalanceLog) compare(before, after view, now time.Time) {
	for _, h := range before.instances {
		if is, _ := after.instance(h.ID); is.List == "" && h.List != "" {
			l.note(h.ID+" left", now)
		}
	}
	for _, h := range after.instances {
		was, _ := before.instance(h.ID)
		if reason := describeChange(was, h); reason != "" {
			l.note(reason, now)
		}
	}
}

// describeChange returns "" if nothing has changed that concerns the placement.
func describeChange(was, is grouprecord.Holder) string {
	switch {
	case is.List == "":
		return ""
	case was.List == "":
		return is.ID + " joined"
	case was.List != is.List:
		return "the list changed"
	case was.Health != is.Health && is.Health == grouprecord.Unhealthy:
		return is.ID + " is unhealthy"
	case was.Sticky != is.Sticky && is.Sticky == grouprecord.Steady:
		return is.ID + " has been up for the sticky delay"
	case was.Sticky != is.Sticky:
		return is.ID + " restarted"
	case was.Health != is.Health, was.Failing != "" && is.Failing == "":
		return is.ID + " is tried again"
	case was.Failing != is.Failing:
		return "the failing items of " + is.ID + " changed"
	}
	return ""
}

func (l *rebalanceLog) note(reason string, now time.Time) {
	if l.sum() == 0 && now.Sub(l.changed) > coldWait { // the earlier ones have moved nothing here
		l.reasons = nil
	}
	l.changed = now
	if !slices.Contains(l.reasons, reason) {
		l.reasons = append(l.reasons[max(0, len(l.reasons)+1-maxReasons):], reason)
	}
}

// flush returns the attributes of a line if a rebalance has ended. waits says that items are still on their way.
func (l *rebalanceLog) flush(waits bool, now time.Time) []any {
	if sum := l.sum(); sum != l.counted {
		l.counted, l.active = sum, now
		return nil
	}
	if l.counted == 0 || waits && now.Sub(l.active) < stuckAfter {
		return nil
	}
	reason := cmp.Or(strings.Join(l.reasons, ", "), "items were free or unevenly spread")
	l.reasons, l.counted = nil, 0
	return []any{"reason", reason, "started", l.started.Swap(0), "moved_away", l.moved.Swap(0), "removed", l.removed.Swap(0)}
}
