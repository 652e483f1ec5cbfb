package retry

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftlock/raftlock/pb"
)

// Policy is client.RetryPolicy, which documents the fields.
type Policy struct {
	MaxRetries        int
	InitialBackoff    time.Duration
	MaxBackoff        time.Duration
	BackoffMultiplier float64
	JitterFactor      float64
	RetryableErrors   []pb.ErrorCode
}

// DefaultPolicy outlasts a change of the leader, and a member that is gone.
func DefaultPolicy() Policy {
	return Policy{
		MaxRetries: 3, InitialBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second, BackoffMultiplier: 2, JitterFactor: 0.1,
		RetryableErrors: []pb.ErrorCode{pb.ErrorCode_NO_LEADER, pb.ErrorCode_NOT_LEADER, pb.ErrorCode_UNAVAILABLE, pb.ErrorCode_TIMEOUT},
	}
}

// Clone returns a copy that shares nothing with p.
func (p Policy) Clone() *Policy {
	p.RetryableErrors = slices.Clone(p.RetryableErrors)
	return &p
}

// InstancePolicy is the default of an embedded instance that is no member. A member keeps its own
// process's calls while there is no leader. To outlast the same outage, this retries for half a minute.
func InstancePolicy() Policy {
	p := DefaultPolicy()
	p.MaxRetries, p.MaxBackoff = 30, time.Second
	return p
}

// IsPatient reports whether the policy gives up no sooner than the default: it has at least the same codes,
// retries, and pauses in total. Only a user who asks for less wants calls to fail early in an outage.
func (p *Policy) IsPatient() bool {
	usual := DefaultPolicy()
	lacksCode := slices.ContainsFunc(usual.RetryableErrors, func(code pb.ErrorCode) bool { return !p.Lists(code) })
	return !lacksCode && p.MaxRetries >= usual.MaxRetries && p.pausesAtLeast(usual.InitialBackoff*(1+2+4))
}

// pausesAtLeast reports whether the pauses of all retries add up to d. It lets them at least double, as
// the default does, because a multiplier sets the pace, and is no limit.
func (p *Policy) pausesAtLeast(d time.Duration) bool {
	pause, left := float64(p.InitialBackoff), float64(d)
	for n := 0; n < p.MaxRetries && left > 0; n++ {
		left -= max(min(pause, float64(p.MaxBackoff)), float64(MinPause))
		pause *= max(p.BackoffMultiplier, 2)
	}
	return left <= 0
}

// Lists reports whether the code is one of RetryableErrors.
func (p *Policy) Lists(code pb.ErrorCode) bool { return slices.Contains(p.RetryableErrors, code) }

// Retries reports whether the policy retries a call that failed with the code.
func (p *Policy) Retries(code pb.ErrorCode) bool { return p.MaxRetries > 0 && p.Lists(code) }

// MinPause keeps a client from spinning, whatever its policy says.
const MinPause = time.Millisecond

// Pause is how long to wait after so many earlier retries. It works with any policy, because
// SetRetryPolicy checks none.
func (p *Policy) Pause(retries int) time.Duration {
	d := float64(p.InitialBackoff) * math.Pow(p.BackoffMultiplier, float64(retries))
	d = min(d, float64(p.MaxBackoff)) * (1 + p.JitterFactor*(2*rand.Float64()-1))
	switch {
	case !(d > float64(MinPause)): // also if it is not a number
		return MinPause
	case d >= float64(p.MaxBackoff):
		return max(MinPause, p.MaxBackoff)
	}
	return time.Duration(d)
}

// Backoff is the pause of a loop in the background after so many earlier failures in a row:
// 100 ms to 5 s. Half of it is random, so that instances do not all come back at the same time.
func Backoff(failures int) time.Duration {
	d := min(100*time.Millisecond<<min(failures, 10), 5*time.Second)
	return d - rand.N(d/2)
}

// ReleasePause is the pause of a release in the background after so many failures in a row. It stays
// under a second, because others may wait for the lock.
func ReleasePause(failures int) time.Duration { return Backoff(min(failures-1, 3)) }
