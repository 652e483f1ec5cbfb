package bootstrap

import (
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/internal/membership"
	"github.com/raftlock/raftlock/storage"
)

// A member cannot know that a cluster which it forgets is over. A missing disk may come back, and
// a peer may start on older answers. The rules here keep it from helping to make a second cluster.

// obstacle is an errNotYet that only the operator can remove.
type obstacle struct{ what string }

func (o obstacle) Unwrap() error { return errNotYet }

func (o obstacle) Error() string {
	return "the first start waits for the right data directories: " + o.what +
		"; empty all data directories if no member has ever served, or see docs/disasters.md"
}

// Obstacle says why the first start cannot go on although the others answer; "" if it can.
func (a *Bootstrap) Obstacle() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.obstacle
}

// noteObstacle takes the error of a round.
func (a *Bootstrap) noteObstacle(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.obstacle = ""
	if o, ok := errors.AsType[obstacle](err); ok {
		a.mu.obstacle = o.Error()
	}
}

// checkMostDisksStay refuses members that lack a majority of the disks of a forgotten cluster.
// Those disks may have granted locks.
func checkMostDisksStay(formed *storage.Identity) error {
	for _, was := range formed.Forgotten {
		var lost []string
		for _, name := range membership.Names(was.Members) {
			if formed.Members[name] != was.Members[name] {
				lost = append(lost, name)
			}
		}
		if len(lost) > len(was.Members)/2 {
			return obstacle{fmt.Sprintf("%s had other ones, and may have granted locks; put those back", membership.NameList(lost))}
		}
	}
	return nil
}

func isLastForgotten(id *storage.Identity, cluster uint64) bool {
	return len(id.Forgotten) > 0 && id.Forgotten[len(id.Forgotten)-1].ClusterID == cluster
}
