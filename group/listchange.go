package group

import (
	"maps"
	"math"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// listWait is how long after one instance has changed its list the others are expected to follow.
const listWait = 15 * time.Second

// listChange is a new list of items on its way through a group. Until all instances have it, their
// loads say little. The zero value is none.
type listChange struct {
	from  string // the hash of the list before
	since time.Time
	freed lastOwners // of all items that have been free since then
}

func (c *listChange) isUnderWay() bool { return c.from != "" }

// begin notes that an instance has left a list.
func (c *listChange) begin(from string, now time.Time) {
	if !c.isUnderWay() {
		*c = listChange{from, now, lastOwners{}}
	}
}

// update follows the step from one view to the next.
func (c *listChange) update(before, after view, previous lastOwners, now time.Time) {
	for _, h := range after.instances {
		if was, _ := before.instance(h.ID); h.List != "" && was.List != h.List {
			c.begin(was.List, now)
		}
	}
	if len(filter(after.instances, func(h grouprecord.Holder) bool { return h.List == c.from })) == 0 {
		*c = listChange{}
	}
	if c.isUnderWay() {
		maps.Copy(c.freed, previous)
	}
}

// removes reports whether an instance that is ahead of self has let a free item go. It is not worth
// starting: it would move on with each instance that gets the new list.
func (c *listChange) removes(item string, v view, self grouprecord.Holder) bool {
	if self.List != c.from || !v.isFree(item) {
		return false
	}
	last, _ := v.instance(c.freed[item].id)
	return last.List != "" && last.List != c.from
}

// expire reports whether it has stopped waiting.
func (c *listChange) expire(now time.Time) bool {
	over := c.isUnderWay() && now.Sub(c.since) >= listWait
	if over {
		*c = listChange{}
	}
	return over
}

// most is how many items an instance should run meanwhile. Otherwise the first with the list would take them all.
func (c *listChange) most(v view, self grouprecord.Holder) int {
	if !c.isUnderWay() || self.List == c.from {
		return math.MaxInt
	}
	return twiceTheShare(self.Items, len(filter(v.instances, func(h grouprecord.Holder) bool {
		return h.Health != grouprecord.Unhealthy && (h.List == c.from || h.List == self.List)
	})))
}

// twiceTheShare is rounded up.
func twiceTheShare(items, instances int) int { return (2*items-1)/max(instances, 1) + 1 }
