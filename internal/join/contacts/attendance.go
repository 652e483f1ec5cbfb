package contacts

import (
	"cmp"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
)

// Attendance finds the instances that go without a shutdown. One goroutine of a leader owns it.
type Attendance struct {
	byID      map[uint64]Contact
	updatedAt time.Time
}

// Lost is an instance that has not said that it closes.
type Lost struct {
	Name string
	// Restarted: a new process has its data directory. Otherwise it is silent.
	Restarted bool
}

// NewAttendance expects the instances that the last leader has listed, except for self.
func NewAttendance(listed []census.Report, self uint64) *Attendance {
	a := &Attendance{byID: map[uint64]Contact{}}
	for _, r := range listed {
		if r.ID != self {
			a.byID[r.ID] = Contact{Report: r}
		}
	}
	return a
}

// Excuse keeps the silence up to the next Update from counting.
func (a *Attendance) Excuse() { a.updatedAt = time.Time{} }

// Update takes the instances that were heard within timeout, and returns each loss once. It waits for another
// timeout, in which an instance can find a new leader. Time in which nobody has called it does not count.
func (a *Attendance) Update(now time.Time, heard []Contact, timeout time.Duration) (lost []Lost) {
	wasAway := now.Sub(a.updatedAt) > timeout
	a.updatedAt = now
	for _, c := range heard {
		last := a.byID[c.ID]
		c.Process = cmp.Or(c.Process, last.Process)
		hasRestarted, hadClosed := last.Process != 0 && c.Process != last.Process, last.Closing || c.closed == last.Process
		if hasRestarted && !hadClosed {
			lost = append(lost, Lost{Name: c.Name, Restarted: true})
		}
		a.byID[c.ID] = c
	}
	for id, c := range a.byID {
		switch {
		case wasAway:
			c.At = now
			a.byID[id] = c
		case now.Sub(c.At) > 2*timeout:
			delete(a.byID, id)
			if !c.Closing && !c.Drains {
				lost = append(lost, Lost{Name: c.Name})
			}
		}
	}
	slices.SortFunc(lost, func(a, b Lost) int { return cmp.Compare(a.Name, b.Name) })
	return lost
}
