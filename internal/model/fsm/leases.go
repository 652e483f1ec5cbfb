package fsm

import (
	"maps"
	"time"
	"unicode/utf8"
)

// MaxNamedLeases is how many locks a Leases lists by name.
const MaxNamedLeases = 32

// maxNameCost bounds the bytes of a listed name in JSON, so that the arbiter's record has a bounded size.
const maxNameCost = 288

// Leases is an upper bound for the length of each lock's leases. It lists the longest ones by name,
// and has one bound for all other locks. The zero value bounds all by 0.
type Leases struct {
	Others time.Duration
	ByName map[string]time.Duration // each is longer than Others
}

// Of returns the bound of one lock.
func (l Leases) Of(lock string) time.Duration { return max(l.Others, l.ByName[lock]) }

// Longest returns the highest bound of any lock.
func (l Leases) Longest() time.Duration {
	longest := l.Others
	for _, length := range l.ByName {
		longest = max(longest, length)
	}
	return longest
}

// Add raises the bound of one lock. If the list overflows, its shortest entry becomes the bound of all others.
// Copies of l share the list, so use Covering for a value that others may have.
func (l *Leases) Add(lock string, length time.Duration) {
	if length <= l.Others || length <= l.ByName[lock] {
		return
	}
	if nameCost(lock) > maxNameCost {
		l.raiseOthers(length)
		return
	}
	if l.ByName == nil {
		l.ByName = map[string]time.Duration{}
	}
	l.ByName[lock] = length
	if len(l.ByName) <= MaxNamedLeases {
		return
	}
	shortest := length
	for _, listed := range l.ByName {
		shortest = min(shortest, listed)
	}
	l.raiseOthers(shortest)
}

// Covering returns a new bound that is at least l and o for each lock.
func (l Leases) Covering(o Leases) Leases {
	both := Leases{Others: max(l.Others, o.Others)}
	for _, list := range []map[string]time.Duration{l.ByName, o.ByName} {
		for lock, length := range list {
			both.Add(lock, length)
		}
	}
	return both
}

// After returns what is left of the bounds when that much time has passed.
func (l Leases) After(elapsed time.Duration) Leases {
	rest := Leases{Others: max(0, l.Others-elapsed)}
	for lock, length := range l.ByName {
		rest.Add(lock, length-elapsed)
	}
	return rest
}

func (l *Leases) raiseOthers(length time.Duration) {
	l.Others = length
	maps.DeleteFunc(l.ByName, func(_ string, listed time.Duration) bool { return listed <= length })
}

// nameCost is at least the size of a name in JSON. It is too high for a name that JSON would change.
func nameCost(lock string) (cost int) {
	if !utf8.ValidString(lock) {
		return maxNameCost + 1
	}
	for _, r := range lock {
		switch r {
		case '"', '\\', '<', '>', '&', '\u2028', '\u2029':
			cost += 6
		default:
			cost += utf8.RuneLen(r)
		}
		if r < ' ' {
			cost += 5
		}
	}
	return cost
}
