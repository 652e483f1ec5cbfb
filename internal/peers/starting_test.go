package peers

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/bootstrap"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/lifetime"
	"github.com/raftlock/raftlock/internal/loop"
	"github.com/raftlock/raftlock/internal/membership"
	"github.com/raftlock/raftlock/internal/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// A starting member has the members of its snapshot just before its loop runs. Its log may
// have a replacement that it has not applied yet. So it must not end the newcomer.
func TestStartingMemberIsUnsureOfALostDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		boot := &bootstrap.Config{Name: "n1", ClusterName: "c", Newest: command.NewestFormat}
		start := bootstrap.New(boot, storage.Identity{
			Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
			Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}},
		})
		life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
		defer life.Wait()
		defer life.End(lifetime.ErrClosed)
		idle := loop.New(loop.Config{Life: life, Tick: 50 * time.Millisecond, RequestTimeout: time.Minute})
		p := New(Config{Life: life, Loop: idle, Bootstrap: start, Boot: boot})
		p.AddPeers(&membership.Roster{Index: snapshot.FirstIndex, Members: []membership.Member{ // as Loop.Run does first
			{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
		}})

		hello := bootstrap.New(boot, storage.Identity{Name: "n2", ClusterName: "c", Incarnation: 3}).Hello("n1", bootstrap.Asks)
		answer, _ := p.reply(&hello)
		if r := answer.Refusal; r == nil || r.DiskLost && !r.Unsure {
			t.Errorf("the refusal is %+v, although no majority was asked", r)
		}
	})
}
