package group

import (
	"maps"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// rememberFor is how long a free item's last owner counts. Instances that have skipped different
// views remember different owners, and may each leave the item to the other until they forget.
const rememberFor = time.Second

// lastOwners has the items that have just lost their owner, or whose owner has left the group.
type lastOwners map[string]lastOwner

type lastOwner struct {
	id    string
	young bool
	freed time.Time // zero while it holds the lock
}

// update follows the step from one view to the next.
func (l lastOwners) update(before, after view, now time.Time) {
	stayed := map[string]bool{}
	for _, h := range after.instances {
		stayed[h.ID] = h.List != ""
	}
	for item, owner := range before.owners {
		if stayed[after.owners[item].id] {
			continue
		}
		if h, _ := before.instance(owner.id); h.List != "" {
			l[item] = lastOwner{id: h.ID, young: h.Sticky == grouprecord.Young}
		}
	}
	for item, last := range l {
		if stayed[after.owners[item].id] {
			delete(l, item)
		} else if after.isFree(item) && last.freed.IsZero() {
			last.freed = now
			l[item] = last
		}
	}
}

// expire reports whether it has forgotten anything.
func (l lastOwners) expire(now time.Time) bool {
	before := len(l)
	maps.DeleteFunc(l, func(_ string, last lastOwner) bool { return !last.freed.IsZero() && now.Sub(last.freed) >= rememberFor })
	return len(l) < before
}
