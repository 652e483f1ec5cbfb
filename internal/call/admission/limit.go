package admission

import (
	"cmp"
	"time"
)

const (
	// A limit begins with what a small cluster answers within slack, and returns to that after an overload.
	firstLimit = 256
	// Slow answers lower a limit only to lowLimit: they may be slow for other reasons, and are still of use.
	lowLimit = 64
	// Callers who miss their answers lower it further, because there may be hundreds of such clients.
	minLimit = 4
	maxLimit = 16_384

	// slack is how long calls may wait behind each other, besides one more round trip.
	slack = 25 * time.Millisecond
	// maxGrowth bounds the factor by which a limit grows in one round trip.
	maxGrowth = 4
	// backOff is the factor for a round trip in which the member says that it is overloaded.
	backOff = 0.75
	// smoothing is over how many answers a change of the limit is spread at most.
	smoothing = 16
	// Of the firstAnswers, the fastest counts. The others may include a connection's set-up.
	firstAnswers = 4
	// calmAfter is how long a sign of congestion counts.
	calmAfter = time.Second
)

// limit is how many places a gate has. It follows what the cluster manages: if one of n calls was
// answered in half of the target time, there is room for 2n. So distant members and slow disks get
// more places, and a busy cluster gets fewer.
type limit struct {
	size float64
	// base is how long an answer takes at the floor, or below; 0 before the first one. If it is
	// too short, the limit shrinks to its floor, where each answer corrects it.
	base time.Duration
	// normal is the same without congestion. On a slow cluster, lowLimit calls already delay each other.
	// If it is too short, the limit shrinks to the least.
	normal  time.Duration
	answers int // up to firstAnswers
	// congested is the time of the latest sign of congestion.
	congested time.Time
	member    Feedback
}

// Feedback is what a member tells about its load. The zero value is that of a member that tells nothing.
type Feedback struct {
	Clients    uint32 // that share the member; 0 if that is not told
	Overloaded bool
}

func newLimit() limit { return limit{size: firstLimit} }

// sample is what one call has shown of the cluster.
type sample struct {
	at       time.Time // of its end
	took     time.Duration
	deadline time.Duration // from its start; 0 for none
	calls    int           // that had a place when it began, with this one
	open     int           // the same, or the places taken now if those are more
	wanted   bool          // callers wait for a place
}

// target is how long an answer may take.
func (l *limit) target() time.Duration { return 2*l.base + slack }

// ample is so much time that only congestion can use it up.
func (l *limit) ample() time.Duration { return 2*l.normal + slack }

// floor is how far slow answers lower the limit. The floors of all clients add up to firstLimit at most,
// as long as each gets one place.
func (l *limit) floor() float64 {
	switch {
	case l.member.Clients > 0:
		return min(max(firstLimit/float64(l.member.Clients), 1), lowLimit)
	case l.member.Overloaded:
		return minLimit
	}
	return lowLimit
}

// least is how far timeouts lower the limit.
func (l *limit) least() float64 { return min(minLimit, l.floor()) }

// whileOverdue is the limit while all open calls are overdue. Without it, a burst would pass
// the gates of many clients whole, before the first slow answer lowers their limits.
func (l *limit) whileOverdue() float64 { return min(l.size, maxGrowth*l.floor()) }

// measure takes an answer in, and returns by which factor its gate could have had more calls. Below 1,
// it lowers the limit.
func (l *limit) measure(s sample) (gradient float64) {
	if l.answers < firstAnswers {
		l.answers++
		l.base = min(cmp.Or(l.base, s.took), s.took)
		l.normal = l.base
	}
	l.base = estimate(l.base, s.took, l.isLight(s, l.floor()))
	l.normal = estimate(l.normal, s.took, l.isLight(s, l.least()))
	gradient = min(float64(l.target())/float64(s.took), maxGrowth)
	if l.member.Overloaded {
		gradient = min(gradient, backOff)
	}
	if gradient < 1 {
		l.noteCongestion(s)
		l.moveTo(min(max(float64(s.calls)*gradient, l.floor()), l.size), s)
	}
	return gradient
}

// answered is measure for an acquire. Only those can raise the limit.
func (l *limit) answered(s sample) {
	gradient := l.measure(s)
	if s.deadline > 0 { // growth leaves a caller half of the time that it can spare
		gradient = min(gradient, float64(l.normal/2+s.deadline/2)/float64(s.took))
	}
	room := float64(s.calls) * gradient
	if !s.wanted {
		room = min(room, firstLimit)
	}
	if gradient > 1 {
		l.moveTo(max(room, l.size), s)
	}
}

// isLight reports whether an answer came under a light load. While callers wait, that takes a limit
// that is down at its bottom. Otherwise many clients would take each other's load for normal.
func (l *limit) isLight(s sample, bottom float64) bool {
	return !l.member.Overloaded && s.calls <= lowLimit && (!s.wanted || l.size < bottom+0.5)
}

// estimate is a moving average of answer times. Only an answer under a light load can raise it.
func estimate(average, took time.Duration, light bool) time.Duration {
	if light || took < average {
		return average + (min(took, 2*average+slack)-average)/8 // one election must not count for long
	}
	return average
}

// missed takes in a call that ran out of time, and reports whether that shows congestion. It does
// not if the call had too little time for a normal answer.
func (l *limit) missed(s sample) (congested bool) {
	if l.normal == 0 || s.took <= 2*l.normal || s.took <= l.ample() && !s.wanted {
		return false
	}
	l.noteCongestion(s)
	l.size = max(l.size-0.5, min(l.least(), l.size)) // if all calls of a round trip miss, it halves
	return true
}

// noteCongestion drops the places that are not in use. Taking only some of those would change nothing.
func (l *limit) noteCongestion(s sample) {
	l.congested, l.size = s.at, min(l.size, max(float64(s.open), l.floor()))
}

// recover restores the first limit if the congestion is over.
func (l *limit) recover(now time.Time) {
	if l.size < firstLimit && now.Sub(l.congested) >= calmAfter {
		l.size, l.member.Overloaded = firstLimit, false
	}
}

// moveTo goes a part of the way if the call was one of many.
func (l *limit) moveTo(size float64, s sample) {
	l.size = min(l.size+(size-l.size)/float64(min(s.calls, smoothing)), maxLimit)
}
