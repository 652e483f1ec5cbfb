package overview

import (
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// hasGrown reports whether callers keep joining a queue faster than they are served. It looks back as far as the oldest
// waiter has waited, and asks that of both halves of that time, which a single burst does not fill. It counts too
// many grants rather than too few, and makes no claim about a lock that the history does not follow.
func (h *History) hasGrown(info *client.LockInfo, longestWait time.Duration) bool {
	byMinute := h.contention[info.LockID].GetRecentWaits()
	if len(byMinute) == 0 || longestWait < longWait {
		return false
	}
	period := min(longestWait, time.Duration(len(byMinute)-1)*time.Minute)
	begin, middle := h.Until.Add(-period), h.Until.Add(-period/2)
	if begin.Before(h.Since) {
		return false
	}
	first, served := len(byMinute)-1-int(h.Until.Truncate(time.Minute).Sub(begin.Truncate(time.Minute))/time.Minute), int64(0)
	for i := first; i < len(byMinute); i++ {
		if isWhole := i > first && i < len(byMinute)-1; isWhole && byMinute[i] == 0 {
			return false // busier locks have taken its place in that minute
		}
		served += byMinute[i]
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
	return 2*min(early, late) > served+served/20+jitter
}

// starves reports whether later callers with a higher priority are ahead of a waiter that has waited far
// longer than is usual for its lock. In a long queue that moves, all wait long, even if some are urgent.
func (h *History) starves(info *client.LockInfo, now time.Time) bool {
	limit := longWait + 3*usualWait(h.contention[info.LockID])
	var latest *client.WaiterInfo // of those ahead
	for _, w := range info.WaitersInfo {
		switch {
		case latest == nil || w.EnqueuedAt.After(latest.EnqueuedAt):
			latest = w
		case latest.Priority > w.Priority && !isStandby(info, w) && now.Sub(w.EnqueuedAt) >= limit:
			return true
		}
	}
	return false
}

// usualWait is the time spent waiting for each grant in this minute and the last. It is 0 if unknown.
func usualWait(c *pb.Contention) time.Duration {
	served, waited := c.GetRecentWaits(), c.GetWaitSeconds()
	if len(served) < 2 || len(waited) < 2 {
		return 0
	}
	grants, seconds := served[len(served)-2]+served[len(served)-1], waited[len(waited)-2]+waited[len(waited)-1]
	return time.Duration(seconds*float32(time.Second)) / time.Duration(max(grants, 1))
}
