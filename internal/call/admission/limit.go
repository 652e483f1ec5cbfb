package admission

import "time"

const (
	// A limit begins with what a small cluster answers within slack, and returns to that after an overload.
	firstLimit = 256
	minLimit   = 32
	maxLimit   = 16_384

	// slack is how long calls may wait behind each other, besides one more round trip.
	slack = 25 * time.Millisecond
	// maxGrowth bounds the factor by which a limit grows in one round trip.
	maxGrowth = 4
)

// limit is how many places a gate has. It follows what the cluster manages: if one of n calls was
// answered in half of the target time, there is room for 2n. So distant members and slow disks get
// more places, and a busy cluster gets fewer.
type limit struct {
	size float64
	// base is how long an answer takes without load; 0 before the first one. If it is too short,
	// the limit shrinks to minLimit, where each answer corrects it.
	base time.Duration
}

func newLimit() limit { return limit{size: firstLimit} }

// sample is what one call has shown of the cluster.
type sample struct {
	took     time.Duration
	deadline time.Duration // from the same instant; 0 for none
	calls    int           // that had a place then, with this one
}

// target is how long an answer may take. It leaves a caller half of the time that it can spare.
func (l *limit) target(deadline time.Duration) time.Duration {
	spare := l.base + slack
	if deadline > 0 {
		spare = max(min(spare, (deadline-l.base)/2), time.Millisecond)
	}
	return l.base + spare
}

// room is how many calls the cluster would have answered within the target.
func (l *limit) room(s sample) float64 {
	return float64(s.calls) * min(float64(l.target(s.deadline))/float64(max(s.took, 1)), maxGrowth)
}

// answered takes an answer in. wanted says that callers wait for a place.
func (l *limit) answered(s sample, wanted bool) {
	switch {
	case l.base == 0:
		l.base = max(s.took, 1)
	case s.calls <= minLimit || s.took < l.base:
		l.base += (min(s.took, l.target(0)) - l.base) / 8 // one election must not count for long
	}
	switch room := l.room(s); {
	case s.took > l.target(s.deadline):
		l.moveTo(min(room, l.size))
	case wanted:
		l.moveTo(max(room, l.size))
	default:
		l.moveTo(max(firstLimit, l.size))
	}
}

// missed takes in a call whose caller did not get its answer in time.
func (l *limit) missed(s sample) { l.moveTo(min(l.room(s), float64(s.calls)/2, l.size)) }

// moveTo goes a part of the way, because one call says little.
func (l *limit) moveTo(size float64) {
	l.size = min(max(l.size+(size-l.size)/16, minLimit), maxLimit)
}
