package admission

import (
	"container/list"
	"time"
)

// oldestEvery is how often the oldest caller gets a place while the newest ones go first.
const oldestEvery = 8

// queue holds the callers that wait for a place. The zero value is empty.
//
// They get places in their order, until congestion makes one run out of time. In that order, each
// would then get its place too late. So the newest go first, until nobody waits any more.
// The oldest still get a share, so a patient caller does not starve.
type queue struct {
	fresh list.List // of *Place, the oldest first
	late  list.List // those that have used half of their time; they get only places that nobody else wants

	since       time.Time // when it was last empty
	newestFirst bool
	turns       uint
}

func (q *queue) len() int { return q.fresh.Len() + q.late.Len() }

func (q *queue) add(p *Place) {
	if q.len() == 0 {
		q.since, q.newestFirst = p.since, false
	}
	p.list, p.element = &q.fresh, q.fresh.PushBack(p)
}

func (q *queue) remove(p *Place) *Place {
	p.list.Remove(p.element)
	p.list, p.element = nil, nil
	return p
}

// next removes the caller whose turn it is. It returns nil if that one has no time left for an
// answer; it then waits until it gives up. The queue must not be empty.
func (q *queue) next(now time.Time, l *limit) *Place {
	q.setLateAside(now, l.target())
	q.turns++
	turn, needed := q.fresh.Front(), l.base
	switch {
	case q.fresh.Len() == 0:
		turn, needed = q.late.Back(), l.target()
	case q.newestFirst && q.turns%oldestEvery != 0:
		turn = q.fresh.Back()
	}
	if p := q.remove(turn.Value.(*Place)); p.has(needed, now) {
		return p
	}
	return nil
}

// setLateAside changes the order only for a caller whose deadline was long enough for an answer.
func (q *queue) setLateAside(now time.Time, ample time.Duration) {
	for q.fresh.Len() > 0 {
		p := q.fresh.Front().Value.(*Place)
		if p.has(p.deadline/2, now) {
			return
		}
		q.remove(p)
		p.list, p.element = &q.late, q.late.PushBack(p)
		q.newestFirst = q.newestFirst || p.deadline > ample
	}
}
