package lease

import (
	"math/rand/v2"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// answerTime is the least time between a renewal at its interval and the local end.
const answerTime = 50 * time.Millisecond

// Margin is by how much a holder stops before the end of its grant. Of a short grant
// it takes half, but never so little that an unnoticed sleep could use it up.
func Margin(remaining time.Duration) time.Duration {
	most := min(remaining, max(remaining/2, clock.SleepNoise))
	return max(0, min(max(remaining/100, 50*time.Millisecond), most))
}

// LostToCall is how much of ttl a grant lacks because its call took so long. The next renewal
// comes that much sooner: too little would be left for an outage. A wait in the queue takes
// nothing from the grant. A slow commit can count three times: at the leader, at a follower,
// and in a client over the network.
func LostToCall(remaining, ttl, took time.Duration) time.Duration {
	return max(0, min(3*took, ttl-remaining))
}

// RenewalDue is when to renew a grant: after the interval, unless that leaves less than a third of
// the grant for the renewal. It is due after a third if the interval leaves no time for an answer,
// or if the grant has clearly less left than ttl. Such a grant came late, or was given for less.
func RenewalDue(left, interval, ttl time.Duration) time.Duration {
	if left <= 0 { // only a handle of the program can still hold then; do not spin
		return min(interval, time.Millisecond)
	}
	latest := left - left/3
	if left+Margin(ttl) < ttl-ttl/10 || left-interval < answerTime {
		latest = left / 3
	}
	return min(interval, latest)
}

// AttemptLimit bounds one renewal: half of what is left, so that another can
// follow over another connection, and not so little that none can succeed. A grant
// with little left has a short interval, but its write takes as long as any other.
// It is never more than what is left: the client divides it among the members.
func AttemptLimit(left, interval, ttl time.Duration) time.Duration {
	return min(left, max(left/2, interval/4, ttl/12))
}

// RetryPause is how long to wait after a renewal that failed.
func RetryPause(interval time.Duration) time.Duration {
	return max(time.Millisecond, min(interval/4, time.Second))
}

// PauseWithin is RetryPause, but ends before the lease. After a suspend or many failures, less
// than that pause may be left.
func PauseWithin(left, interval time.Duration) time.Duration {
	return min(RetryPause(interval), max(left, answerTime)/2)
}

// Spread shortens the pause after a refusal for overload at random, by up to half. Otherwise
// the renewals that were refused together would come back together, and be refused again.
func Spread(pause time.Duration, overloaded bool) time.Duration {
	if !overloaded {
		return pause
	}
	return pause - rand.N(pause/2+1)
}
