package mutex

import (
	"container/list"
	"time"
)

// queue has callers of one name, in the order of their arrival. The Set's mutex guards it.
type queue struct {
	list.List          // of *use
	request   *request // nil unless the Set asks the cluster for them
}

func (q *queue) first() *use { return q.Front().Value.(*use) }

// next returns the first caller that has enough time for its work, or else the one that has most.
func (q *queue) next(enough time.Duration) *use {
	best, finish := q.first(), time.Now().Add(enough) // a deadline is in package time
	for at := q.Front(); at != nil; at = at.Next() {
		u := at.Value.(*use)
		if u.deadline.IsZero() || u.deadline.After(finish) {
			return u
		}
		if u.deadline.After(best.deadline) {
			best = u
		}
	}
	return best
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
