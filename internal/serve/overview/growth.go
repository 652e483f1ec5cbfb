package overview

import (
	"time"

	"github.com/raftlock/raftlock/client"
)

// hasGrown reports whether callers keep joining a queue faster than waits end. It looks back as far as the oldest
// waiter has waited, and asks that of both halves of that time, which a single burst does not fill. It counts too
// many ends rather than too few, and makes no claim about a lock that the history does not follow.
func (h *History) hasGrown(info *client.LockInfo, longestWait time.Duration) bool {
	byMinute := h.recentWaits[info.LockID]
	if len(byMinute) == 0 || longestWait < longWait {
		return false
	}
	period := min(longestWait, time.Duration(len(byMinute)-1)*time.Minute)
	begin, middle := h.Until.Add(-period), h.Until.Add(-period/2)
	if begin.Before(h.Since) {
		return false
	}
	first, ended := len(byMinute)-1-int(h.Until.Truncate(time.Minute).Sub(begin.Truncate(time.Minute))/time.Minute), int64(0)
	for i := first; i < len(byMinute); i++ {
		if isWhole := i > first && i < len(byMinute)-1; isWhole && byMinute[i] == 0 {
			return false // busier locks have taken its place in that minute
		}
		ended += byMinute[i]
	}
	var early, late int64
	for _, w := range info.WaitersInfo {
		switch {
		case isStandby(info, w), w.EnqueuedAt.Before(begin), w.EnqueuedAt.After(h.Until):
		case w.EnqueuedAt.Before(middle):
			early++
		default:
			late++
		}
	}
	const jitter = 2 // callers
	return 2*min(early, late) > ended+ended/20+jitter
}
