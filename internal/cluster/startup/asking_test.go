package startup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/storage"
)

// a is silent. b gives the newcomer its place, at once or after some refusals.
func TestSilentMemberDoesNotHoldUpAJoin(t *testing.T) {
	for _, refusals := range [][]error{nil, {ErrVacant}, {ErrRefused, ErrVacant}} {
		synctest.Test(t, func(t *testing.T) {
			n := newHarness(t, "a", "b", "c")
			n.start("c")
			newcomer, begun := n.members["c"], time.Now()
			newcomer.clock = clock.Of(nil).Shared()
			self := newcomer.Identity().Incarnation
			members := map[string]storage.MemberID{"b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: self, Incarnation: self}}
			err := newcomer.Run(t.Context(), 10*time.Millisecond, func(ctx context.Context, name string) (_ Hello, err error) {
				if name == "a" {
					ctx, cancel := context.WithTimeout(ctx, GreetLimit)
					defer cancel()
					<-ctx.Done()
					return Hello{}, ctx.Err()
				}
				if len(refusals) > 0 {
					err, refusals = refusals[0], refusals[1:]
					return Hello{}, err
				}
				return Hello{Identity: storage.Identity{Name: "b", ClusterID: 9, Started: true, Members: members}, MembersAt: 42}, nil
			}, func(why string) { t.Error(why) })
			if took := time.Since(begun); err != nil || took > 2*time.Second {
				t.Errorf("it joins after %v: %v", took, err)
			}
		})
	}
}
