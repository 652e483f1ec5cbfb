package admission

import (
	"container/list"
	"time"
)

// oldestEvery is how often the oldest caller gets a place while the newest ones go first.
const oldestEvery = 8

// queue holds the callers that wait for a place. The zero value is empty.
//
// They get places in their order, until one of them gives up. In that order, each would then get
// its place just before it gives up, too. So the newest go first, until nobody waits any more.
// The oldest still get a share, so a patient caller does not starve.
type queue struct {
	fresh list.List // of *Place, the oldest first
	late  list.List // those that have used half of their time; they get only places that nobody else wants

	newestFirst bool
	turns       uint
}

func (q *queue) len() int { return q.fresh.Len() + q.late.Len() }

func (q *queue) add(p *Place) {
	if q.len() == 0 {
		q.newestFirst = false
	}
	p.list, p.element = &q.fresh, q.fresh.PushBack(p)
}

func (q *queue) remove(p *Place) *Place {
	p.list.Remove(p.element)
	p.list, p.element = nil, nil
	return p
}

// next removes the caller that gets the next place, or returns nil. A late one must have the time needed.
func (q *queue) next(now time.Time, needed time.Duration) *Place {
	q.setLateAside(now)
	q.turns++
	switch {
	case q.fresh.Len() == 0:
		return q.nextLate(now, needed)
	case q.newestFirst && q.turns%oldestEvery != 0:
		return q.remove(q.fresh.Back().Value.(*Place))
	}
	return q.remove(q.fresh.Front().Value.(*Place))
}

// nextLate drops those who have less than the time needed. They wait until they give up.
func (q *queue) nextLate(now time.Time, needed time.Duration) *Place {
	for q.late.Len() > 0 {
		if p := q.remove(q.late.Back().Value.(*Place)); p.deadline-now.Sub(p.since) >= needed {
			return p
		}
	}
	return nil
}

func (q *queue) setLateAside(now time.Time) {
	for q.fresh.Len() > 0 {
		p := q.fresh.Front().Value.(*Place)
		if p.deadline == 0 || now.Sub(p.since) <= p.deadline/2 {
			return
		}
		q.remove(p)
		p.list, p.element, q.newestFirst = &q.late, q.late.PushBack(p), true
	}
}
