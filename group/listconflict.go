package group

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// longestRollout is how long two lists may exist side by side before they count as two groups.
const longestRollout = time.Hour

// listConflict follows one list of items that differs from this instance's.
type listConflict struct {
	list   string // its hash
	since  time.Time
	warned bool
}

// update returns an instance with the other list, once, when that list has outlasted a rollout.
func (c *listConflict) update(v view, own string, now time.Time) (other grouprecord.Holder, warn bool) {
	differs := func(h grouprecord.Holder) bool { return h.List != "" && h.List != own }
	i := slices.IndexFunc(v.instances, func(h grouprecord.Holder) bool { return differs(h) && h.List == c.list })
	if i < 0 {
		*c = listConflict{since: now}
		if i = slices.IndexFunc(v.instances, differs); i >= 0 {
			c.list = v.instances[i].List
		}
		return other, false
	}
	warn = !c.warned && now.Sub(c.since) >= longestRollout
	c.warned = c.warned || warn
	return v.instances[i], warn
}
