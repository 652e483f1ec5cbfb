package peers

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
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

// The founder of a grown cluster restarts, and another cluster dials it by mistake. Until the
// founder has read its members, its hello says that it is alone. That hello must not end it,
// even if the members are read while it answers.
func TestStartingFounderIsNoSecondCluster(t *testing.T) {
	boot := &bootstrap.Config{Name: "n1", ClusterName: "c", Newest: command.NewestFormat}
	founder := storage.Identity{
		Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
		Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}},
	}
	grown := &membership.Roster{Index: 9, Members: []membership.Member{
		{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
	}}
	foreign := bootstrap.New(boot, storage.Identity{
		Name: "n2", ClusterName: "c", ClusterID: 8, Incarnation: 4, Started: true, Joined: true, JoinedAt: 5,
		Members: map[string]storage.MemberID{"n1": {NodeID: 3, Incarnation: 3}, "n2": {NodeID: 4, Incarnation: 4}},
	}).Hello("n1", bootstrap.SendsRaft)
	life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
	defer life.End(lifetime.ErrClosed)
	idle := loop.New(loop.Config{Life: life})
	for range 200 {
		start := bootstrap.New(boot, founder)
		p := New(Config{Life: life, Loop: idle, Bootstrap: start, Boot: boot})
		var reading sync.WaitGroup
		reading.Go(func() { start.SetMembers(grown) })
		for i := 0; i < 50 && start.Loading(); i++ {
			if _, err := p.reply(&foreign); errors.Is(err, bootstrap.ErrSplit) {
				t.Fatalf("the founder ends: %v", err)
			}
		}
		reading.Wait()
	}
}

// The founder of a grown cluster applies its log again, and has come to where n2 was added.
// It dials n2, whose address now leads to another cluster. That answer must not end it.
func TestFounderThatDialsFromItsOldLogIsNoSecondCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1 := membership.Member{Name: "n1", Node: 1, Incarnation: 1, Voter: true}
		alone := &membership.Roster{Index: 5, Members: []membership.Member{n1, {Name: "n2", Since: 5, Address: "n2"}}}
		grown := &membership.Roster{Index: 9, Members: []membership.Member{n1, {Name: "n2", Node: 2, Incarnation: 2, Voter: true}}}
		refusal, err := (&bootstrap.Hello{Refusal: &bootstrap.Refusal{DiskLost: true}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		dial := func(context.Context, string) (Stream, error) { return &recited{frames: [][]byte{refusal}}, nil }
		for stored, ends := range map[*membership.Roster]bool{grown: false, alone: true} {
			boot := &bootstrap.Config{Name: "n1", ClusterName: "c", Newest: command.NewestFormat}
			start := bootstrap.New(boot, storage.Identity{
				Name: "n1", ClusterName: "c", ClusterID: 7, Incarnation: 1, Started: true,
				Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}},
			})
			life := lifetime.New(boot.Clock, slog.New(slog.DiscardHandler))
			New(Config{Life: life, Loop: loop.New(loop.Config{Life: life}), Bootstrap: start, Boot: boot, Stored: stored, Dial: dial}).AddPeers(alone)
			time.Sleep(3 * maxRedial)
			if why := context.Cause(life.Ctx); errors.Is(why, bootstrap.ErrSplit) != ends {
				t.Errorf("with the members of entry %d on its disk, the founder's error is %v", stored.Index, why)
			}
			life.End(lifetime.ErrClosed)
			life.Wait()
		}
	})
}
