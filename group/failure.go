package group

import "time"

const (
	firstPause, longestPause = 100 * time.Millisecond, 30 * time.Second
	// steadyAfter is how long work must run until its failures count from the start.
	steadyAfter = time.Minute
	// recoveredAfter is how long a retry must run until its item no longer counts as failing.
	recoveredAfter = 5 * time.Second
	// Failures persist after giveUpCount in a row. Slow ones do after giveUpAfter if all work of the
	// instance fails, and otherwise after giveUpAloneAfter.
	giveUpCount                   = 6
	giveUpAfter, giveUpAloneAfter = 15 * time.Second, 20 * time.Second
)

// failure sums up the failures of one item in a row. The zero value has none.
type failure struct {
	count int
	spent time.Duration // in those attempts
	brief time.Duration // the same since the last one that ran for giveUpAfter
	// timeouts counts the long attempts in a row that took just as long as the one before.
	timeouts int

	ran   time.Duration // the last attempt
	last  time.Time     // its end
	retry time.Time     // when the next one began; zero before that

	// avoidUntil is zero unless the item was given up. Until then, it is announced as failing.
	avoidUntil time.Time
}

// add takes in an attempt. A long one starts a new row, unless it repeats the last one: work can always fail late.
func (f *failure) add(ran time.Duration, now time.Time) {
	if f.timeouts++; ran < giveUpAfter || (ran-f.ran).Abs() > ran/50 {
		f.timeouts = 0
	}
	switch {
	case ran < giveUpAfter:
		f.spent, f.brief = f.spent+ran, f.brief+ran
	case ran < steadyAfter:
		f.spent, f.brief = f.spent+ran, 0
	case (ran - f.ran).Abs() < ran/4:
		f.spent, f.brief, f.count = f.spent+ran, 0, 0
	default:
		*f = failure{}
	}
	f.count, f.ran, f.last, f.retry = f.count+1, ran, now, time.Time{}
}

func (f failure) isGivenUp() bool { return !f.avoidUntil.IsZero() }

// staysHere reports whether this instance owes the item its next attempt.
func (f failure) staysHere() bool { return f.count > 0 && !f.isGivenUp() && f.retry.IsZero() }

// isCurrent reports whether the item still counts as failing. A retry has to outlast the one before it.
func (f failure) isCurrent(now time.Time) bool {
	ran := now.Sub(f.retry)
	return f.count > 0 && (f.retry.IsZero() || ran < recoveredAfter || f.count > 1 && ran < f.ran+recoveredAfter)
}

// persists reports whether the failures are more than occasional errors.
func (f failure) persists(allWorkFails bool) bool {
	return f.count >= giveUpCount || f.timeouts >= 2 || f.brief >= giveUpAloneAfter || allWorkFails && f.spent >= giveUpAfter
}

func (f failure) backoff() time.Duration {
	return min(firstPause/2<<min(f.count, 16), longestPause)
}
