package startup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// A member cannot know that a cluster which it forgets is over. A missing disk may come back, and
// a peer may start on older answers. The rules here keep it from helping to make a second cluster.
//
// Say X and Y are clusters, and a disk has stored both:
//
//   - They share at least half of their disks (checkMostDisksStay). So a majority of either has a
//     shared disk.
//   - All shared disks store them in the same order (mayCopy). Say that X comes first.
//   - Y starts only if all its disks have stored it. Then no shared disk has started in X, and
//     none goes back (checkWayBack). So X has no majority.

// obstacle is an errNotYet that only the operator can remove.
type obstacle struct{ what string }

func (o obstacle) Unwrap() error { return errNotYet }

func (o obstacle) Error() string {
	return "the first start waits for the right data directories: " + o.what +
		"; empty all data directories if no member has ever served, or see docs/guides/disasters.md"
}

// Obstacle says why the first start cannot go on although the others answer; "" if it can.
// In a doubted member, it says why Run waits.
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
			return obstacle{fmt.Sprintf("%s previously used other directories, and may have granted locks; restore those", membership.NameList(lost))}
		}
	}
	return nil
}

// checkWayBack refuses to join through a started peer whose disk was replaced in a later first
// start. That one may have started, too. Any other disk shows that it has not, and never will.
func checkWayBack(mine *storage.Identity, theirs *Hello) error {
	if theirs.MembersAt > snapshot.FirstIndex {
		return nil // its cluster has had a majority
	}
	for _, was := range slices.Backward(mine.Forgotten) {
		if was.ClusterID == theirs.ClusterID {
			break
		}
		if was.Members[theirs.Name].Incarnation != theirs.Incarnation {
			return obstacle{fmt.Sprintf("%s uses a directory that was replaced; give it the newer one, or an empty one", theirs.Name)}
		}
	}
	return nil
}

// mayCopy reports whether this member may store a peer's cluster. Once a member has forgotten
// a cluster, only those may store it that have stored no other since.
func mayCopy(mine *storage.Identity, met map[string]Hello, cluster uint64) bool {
	left := leftClusters(mine)
	for _, theirs := range met {
		if theirs.hasMovedOn(cluster) {
			return false // it cannot start; two members would copy it from each other for ever
		}
		left = append(left, theirs.Left...)
	}
	return isLastForgotten(mine, cluster) || !slices.Contains(left, cluster)
}

// hasMovedOn reports whether a peer has forgotten a cluster, and then another one.
func (h *Hello) hasMovedOn(cluster uint64) bool {
	i := slices.Index(h.Left, cluster)
	return i >= 0 && i < len(h.Left)-1
}

// leftClusters are the ids of the forgotten clusters, without one that the member has again.
func leftClusters(id *storage.Identity) (left []uint64) {
	for _, was := range id.Forgotten {
		if was.ClusterID != id.ClusterID {
			left = append(left, was.ClusterID)
		}
	}
	return left
}

func isLastForgotten(id *storage.Identity, cluster uint64) bool {
	return len(id.Forgotten) > 0 && id.Forgotten[len(id.Forgotten)-1].ClusterID == cluster
}
