package group

import "time"

const (
	// An instance is unhealthy for a cooldown, which doubles with each failed probe.
	firstCooldown, longestCooldown = 30 * time.Second, 4 * time.Minute
	// shortestProof is how long new work must run to show that an instance works again.
	shortestProof = 10 * time.Second
)

// breaker is the circuit breaker of an instance:
//
//   - Closed: the instance takes its share.
//   - Open: it has given up an item that fails nowhere else, and is unhealthy for a cooldown.
//   - Half-open: it takes over one running item, as a probe.
//
// It closes when work lasts that has begun after it opened. The zero value is closed.
type breaker struct {
	opened   time.Time
	cooldown time.Duration
	proof    time.Duration // how long work must last
}

func (b *breaker) isClosed() bool { return b.cooldown == 0 }

func (b *breaker) isOpen(now time.Time) bool { return now.Before(b.opened.Add(b.cooldown)) }

// open follows work that has failed after it ran for so long.
func (b *breaker) open(ran time.Duration, now time.Time) {
	b.proof = max(b.proof, shortestProof, 2*ran)
	if !b.isOpen(now) {
		b.opened, b.cooldown = now, min(max(2*b.cooldown, firstCooldown), longestCooldown)
	}
}

// closeIfProven takes in work that still runs.
func (b *breaker) closeIfProven(begun, now time.Time) {
	if begun.After(b.opened) && now.Sub(begun) >= b.proof {
		*b = breaker{}
	}
}
