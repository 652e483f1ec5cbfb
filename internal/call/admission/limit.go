package admission

import "time"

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
)

// limit is how many places a gate has. It follows what the cluster manages: if one of n calls was
// answered in half of the target time, there is room for 2n. So distant members and slow disks get
// more places, and a busy cluster gets fewer.
type limit struct {
	size float64
	// base is how long an answer takes without load; 0 before the first one. If it is too short,
	// the limit shrinks to lowLimit, where each answer corrects it.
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

// answered takes an answer in. wanted says that callers wait for a place.
func (l *limit) answered(s sample, wanted bool) {
	switch {
	case l.base == 0:
		l.base = max(s.took, 1)
	case s.calls <= lowLimit || s.took < l.base:
		l.base += (min(s.took, l.target(0)) - l.base) / 8 // one election must not count for long
	}
	target := l.target(s.deadline)
	room := float64(s.calls) * min(float64(target)/float64(max(s.took, 1)), maxGrowth)
	switch {
	case s.took > target:
		l.moveTo(min(max(room, lowLimit), l.size))
	case wanted:
		l.moveTo(max(room, l.size))
	default:
		l.moveTo(max(firstLimit, l.size))
	}
}

// missed takes in a call whose caller did not get its answer in time. The step is large: each of
// many small clients has only few calls to learn from.
func (l *limit) missed() { l.size = max(l.size*7/8, minLimit) }

// moveTo goes a part of the way, because one call says little.
func (l *limit) moveTo(size float64) {
	l.size = min(l.size+(size-l.size)/16, maxLimit)
}
