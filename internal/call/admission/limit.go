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
	// A call with less time than shortDeadline may miss its answer even on an idle cluster.
	shortDeadline = 4 * slack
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
	base    time.Duration
	answers int // up to firstAnswers
	member  Feedback

	missing  time.Time // the first timeout since an acquire was answered
	lowered  time.Time // when there was last a reason to lower the limit
	overload time.Time // the latest sign of one
}

// Feedback is what a member tells about its load. The zero value is that of a member that tells nothing.
type Feedback struct {
	Clients    uint32 // that send acquires to the member; 0 if that is not told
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

// share is this client's part of the member. The shares of all clients add up to firstLimit at most,
// as long as each gets one place.
func (l *limit) share() float64 {
	switch {
	case l.member.Clients > 0:
		return min(max(firstLimit/float64(l.member.Clients), 1), lowLimit)
	case l.member.Overloaded:
		return minLimit
	}
	return lowLimit
}

func (l *limit) isOverloaded(now time.Time) bool { return now.Sub(l.overload) < calmAfter }

// floor is how far slow answers lower the limit.
func (l *limit) floor(now time.Time) float64 {
	if l.isOverloaded(now) {
		return l.share()
	}
	return lowLimit
}

// whileOverdue is the limit while all open calls are overdue. Without it, a burst would pass
// the gates of many clients whole, before the first slow answer lowers their limits.
func (l *limit) whileOverdue() float64 { return min(l.size, maxGrowth*l.share()) }

// measure takes an answer in, and returns by which factor its gate could have had more calls. Below 1,
// it lowers the limit.
func (l *limit) measure(s sample) (gradient float64) {
	floor := l.floor(s.at)
	if l.answers < firstAnswers {
		l.answers++
		l.base = min(cmp.Or(l.base, s.took), s.took)
	}
	if s.took < l.base || float64(s.calls) < floor+1 && !l.member.Overloaded {
		l.base += (min(s.took, l.target()) - l.base) / 8 // one election must not count for long
	}
	gradient = min(float64(l.target())/float64(s.took), maxGrowth)
	if l.member.Overloaded {
		gradient = min(gradient, backOff)
	}
	if gradient < 1 {
		l.lowered = s.at
		l.moveTo(min(max(float64(s.calls)*gradient, floor), l.size), s)
	}
	return gradient
}

// answered is measure for an acquire. Only those can raise the limit.
func (l *limit) answered(s sample) {
	l.missing = time.Time{}
	gradient := l.measure(s)
	if s.deadline > 0 { // growth leaves a caller half of the time that it can spare
		gradient = min(gradient, float64(l.base/2+s.deadline/2)/float64(s.took))
	}
	room := float64(s.calls) * gradient
	if !s.wanted {
		room = min(room, firstLimit)
	}
	if gradient > 1 {
		l.moveTo(max(room, l.size), s)
	}
}

// missed takes in a call that ran out of time, and reports whether that shows an overload. It does if
// the call had time for a slow answer, or for a normal one during an overload, whose queues are part
// of the base. If many calls get no answer at all, the limit drops at once, like TCP's window.
func (l *limit) missed(s sample) (overload bool) {
	least, many := min(minLimit, l.share(), l.size), s.open > minLimit && s.took >= shortDeadline
	l.missing = cmp.Or(l.missing, s.at)
	switch {
	case many && l.base == 0: // it has not even heard its share
		l.size, least = 1, 1
	case many && s.at.Sub(l.missing) >= calmAfter:
		l.size = least
	case l.isOverloaded(s.at) && s.took > max(l.base, shortDeadline):
	case l.base == 0 || s.took <= l.target():
		return false
	}
	l.noteOverload(s.open, s.at)
	l.size = max(l.size-0.5, least) // if all calls of a round trip miss, it halves
	return true
}

// noteOverload drops the places that are not in use. Taking only some of those would change nothing.
func (l *limit) noteOverload(open int, now time.Time) {
	l.lowered, l.overload, l.size = now, now, min(l.size, max(float64(open), l.share()))
}

// shed takes in a caller that has waited in vain. That prolongs an overload, which the limit now hides from the member.
func (l *limit) shed(now time.Time) {
	if l.isOverloaded(now) {
		l.lowered, l.overload = now, now
	}
}

// recover restores the first limit if the congestion is over.
func (l *limit) recover(now time.Time) {
	if l.size < firstLimit && now.Sub(l.lowered) >= calmAfter {
		l.size, l.member.Overloaded = firstLimit, false
	}
}

// moveTo goes a part of the way if the call was one of many.
func (l *limit) moveTo(size float64, s sample) {
	l.size = min(l.size+(size-l.size)/float64(min(s.calls, smoothing)), maxLimit)
}
