package group

import (
	"maps"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

const (
	firstPause, longestPause = 100 * time.Millisecond, 30 * time.Second
	// steadyAfter is how long work must run until its pause starts over.
	steadyAfter = time.Minute
	// An instance gives an item up after so many failures in a row, or if they have taken so long.
	giveUpCount, giveUpAfter = 6, 15 * time.Second
	// handOverPause is the least pause after that. It lets another instance go first.
	handOverPause = 2 * time.Second
	// An instance is unhealthy for a cooldown, which doubles with each failed probe.
	firstCooldown, longestCooldown = 30 * time.Second, 4 * time.Minute
	// shortestProof is how long new work must run to show that an instance works again.
	shortestProof = 10 * time.Second
	// forgetAfter is how long a failure counts if the item is not tried again.
	forgetAfter = 10 * time.Minute
)

// health is what an instance knows about the failures of its work. It is a circuit breaker:
//
//   - Closed: the instance takes its share.
//   - Open: it has given up an item that fails nowhere else, and is unhealthy for a cooldown.
//   - Half-open: it takes over one running item, as a probe.
//
// The breaker closes when work lasts that has begun after it opened.
type health struct {
	failures map[string]failure // by item

	opened   time.Time
	cooldown time.Duration // 0 while the breaker is closed
	proof    time.Duration // how long work must last
}

// failure sums up the failures of one item in a row.
type failure struct {
	count   int
	spent   time.Duration
	ran     time.Duration // the last attempt
	last    time.Time
	retryAt time.Time
	// avoidUntil is zero unless the item was given up. Until then, it is announced as failing.
	avoidUntil time.Time
}

// outcome describes work that has failed.
type outcome struct {
	ran            time.Duration
	tookOver       bool // the item was running at another instance
	failsElsewhere bool
}

func (h *health) isClosed() bool { return h.cooldown == 0 }

func (h *health) isOpen(now time.Time) bool { return now.Before(h.opened.Add(h.cooldown)) }

// recoveryTime is how long an item must run until its earlier failures are forgotten. Work that
// fails late has to outlast its failed attempts.
func (h *health) recoveryTime(item string) time.Duration {
	return max(steadyAfter, 2*h.failures[item].ran, h.proof)
}

func (h *health) failed(item string, o outcome, now time.Time) {
	if o.ran >= h.recoveryTime(item) {
		h.failures[item] = failure{count: 1, ran: o.ran, last: now, retryAt: now.Add(firstPause)}
		return
	}
	f := h.failures[item]
	if o.ran >= steadyAfter {
		f.count = 0
	}
	f.count, f.spent, f.ran, f.last = f.count+1, f.spent+o.ran, o.ran, now
	pause, again := min(firstPause<<min(f.count-1, 16), longestPause), !f.avoidUntil.IsZero()
	if again || o.failsElsewhere || o.tookOver && !h.isClosed() || f.count >= giveUpCount || f.spent >= giveUpAfter {
		pause = max(pause, handOverPause)
		f.avoidUntil = now.Add(longestPause + 4*o.ran) // others may need as long to fail
		if o.tookOver || !again && !o.failsElsewhere {
			h.open(o.ran, now)
		}
	}
	f.retryAt = now.Add(pause)
	h.failures[item] = f
}

func (h *health) open(ran time.Duration, now time.Time) {
	h.proof = max(h.proof, shortestProof, 2*ran)
	if !h.isOpen(now) {
		h.opened, h.cooldown = now, min(max(2*h.cooldown, firstCooldown), longestCooldown)
	}
}

func (h *health) close() { *h = health{failures: h.failures} }

// running notes work that still runs.
func (h *health) running(item string, begun, now time.Time) {
	if begun.After(h.opened) && now.Sub(begun) >= h.proof {
		h.close()
	}
	if now.Sub(begun) >= h.recoveryTime(item) {
		delete(h.failures, item)
	}
}

// endRound stops leaving an item to the others once they have all had their turn. Otherwise it
// would stay with the one that fails fastest.
func (h *health) endRound(others failingSets) {
	for item, f := range h.failures {
		if next := f.last.Add(longestPause); next.Before(f.avoidUntil) && others.count(item) == len(others) {
			f.avoidUntil = next
			h.failures[item] = f
		}
	}
}

func (h *health) expire(now time.Time) {
	maps.DeleteFunc(h.failures, func(_ string, f failure) bool { return now.Sub(f.last) >= forgetAfter })
	if len(h.failures) == 0 {
		h.close()
	}
}

// state returns what to announce.
func (h *health) state(now time.Time) (_ grouprecord.Health, failing []string) {
	for item, f := range h.failures {
		if now.Before(f.avoidUntil) {
			failing = append(failing, item)
		}
	}
	if h.isOpen(now) {
		return grouprecord.Unhealthy, failing
	}
	return grouprecord.Healthy, failing
}
