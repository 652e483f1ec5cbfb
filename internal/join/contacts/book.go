// Package contacts remembers what other instances have said lately. A Book has all that were heard, a Listing the
// addresses behind Join, and Dialbacks those that the voters can dial. Their zero values are ready, and their methods may be called concurrently.
package contacts

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
)

// Contact is the last message of another instance.
type Contact struct {
	census.Report
	// Leader is the address of its leader, and Roster the index in that one's view.
	Leader string
	Roster uint64
	At     time.Time
	// Started is when its process began, by this instance's clock.
	Started time.Time
	// Process is new at each start. It is 0 if the message does not tell it.
	Process uint64

	closed uint64 // the last process that has said that it closes; its successor may be heard at once
}

// Book has the last message of each instance.
type Book struct {
	mu   sync.Mutex
	byID map[uint64]Contact
}

// Note reports whether the instance is new, or says something else than last time.
func (b *Book) Note(c Contact) (news bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byID == nil {
		b.byID = map[uint64]Contact{}
	}
	last := b.byID[c.ID]
	if c.closed = last.closed; c.Closing {
		c.closed = cmp.Or(c.Process, last.Process)
	}
	b.byID[c.ID] = c
	return last.Report != c.Report
}

// Within returns the instances that were heard within d, the latest first. It forgets those that are silent for forgetAfter.
func (b *Book) Within(d, forgetAfter time.Duration) []Contact {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.byID, func(_ uint64, c Contact) bool { return time.Since(c.At) >= forgetAfter })
	all := slices.SortedFunc(maps.Values(b.byID), func(a, b Contact) int { return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Name, b.Name)) })
	return slices.DeleteFunc(all, func(c Contact) bool { return time.Since(c.At) >= d })
}
