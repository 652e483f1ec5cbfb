package mutex

import (
	"container/list"
	"time"
)

const (
	// A caller with more than urgentWithin margins left passes nobody. It can afford to wait.
	urgentWithin = 4
	// maxPasses is how often a caller is passed at most.
	maxPasses = 16
)

// queue has callers of one name, in the order of their arrival. The Set's mutex guards it.
type queue struct {
	list.List          // of *use
	request   *request // nil unless the Set asks the cluster for them
}

func (q *queue) first() *use { return q.Front().Value.(*use) }

// next returns the first caller, unless that has less than the margin left. It is then passed by the
// first urgent caller that has more, or else by the one that has most.
func (q *queue) next(margin time.Duration) *use {
	best, now := q.first(), time.Now() // a deadline is in package time
	if margin == 0 || best.deadline.IsZero() || best.passed >= maxPasses {
		return best
	}
	for at := q.Front(); at != nil && best.deadline.Sub(now) <= margin; at = at.Next() {
		u := at.Value.(*use)
		if u.deadline.After(best.deadline) && u.deadline.Sub(now)/urgentWithin <= margin {
			best = u
		}
	}
	return best
}

// countPasses notes that a caller gets its turn before those ahead of it.
func countPasses(u *use) {
	for at := u.position.Prev(); at != nil; at = at.Prev() {
		at.Value.(*use).passed++
	}
}

// preferWaitingUntil moves the first caller whose wait lasts beyond t to the front, or else the one that waits longest.
func (q *queue) preferWaitingUntil(t time.Time) {
	var best *use
	for at := q.Front(); at != nil; at = at.Next() {
		u := at.Value.(*use)
		if u.waitEnd.IsZero() || u.waitEnd.After(t) {
			best = u
			break
		}
		if best == nil || u.waitEnd.After(best.waitEnd) {
			best = u
		}
	}
	if best != nil {
		q.MoveToFront(best.position)
	}
}

// lastDeadline returns when the last wait ends, or zero if one has no limit.
func (q *queue) lastDeadline() (last time.Time) {
	for at := q.Front(); at != nil; at = at.Next() {
		switch end := at.Value.(*use).waitEnd; {
		case end.IsZero():
			return end
		case end.After(last):
			last = end
		}
	}
	return last
}

// remove takes a caller out. The request goes on with the values of another one.
func (q *queue) remove(u *use) {
	q.Remove(u.position)
	u.position = nil
	if r := q.request; r != nil && q.Len() > 0 {
		r.ctx.lender.CompareAndSwap(u, q.Back().Value.(*use))
	}
}

// answer ends a caller's wait. Without an error, it has the entry.
func (q *queue) answer(u *use, err error) {
	q.remove(u)
	u.answer <- err
}

func (q *queue) refuseAll(err error) {
	for q.Len() > 0 {
		q.answer(q.first(), err)
	}
}

// withdraw ends the request with a context's error, and returns it. There may be none.
func (q *queue) withdraw(why error) *request {
	r := q.request
	if r != nil {
		q.request = nil
		r.ctx.end(why)
	}
	return r
}
