package replica

import (
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/bootstrap"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/raftlog"
	"github.com/raftlock/raftlock/internal/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// voteFor starts a member on its disk, as Open does, has a candidate ask it for its
// vote in a term, and returns the answer that leaves when all is written.
func voteFor(t *testing.T, disk *storage.MemoryStorage, candidate, term uint64) (granted bool) {
	t.Helper()
	start, known, err := bootstrap.Open(&bootstrap.Config{
		Name: "n1", ClusterName: "c", InitialCluster: map[string]string{"n1": "a", "n2": "b", "n3": "c"}, Storage: disk, Newest: command.NewestFormat,
	})
	if err != nil {
		t.Fatal(err)
	}
	id := start.Identity()
	log, err := known.Log(id)
	if err != nil {
		t.Fatal(err)
	}
	limits := testLimits
	r, err := New(Config{
		Self: id.NodeID(), Cluster: id.ClusterID, Log: log, Table: NewTable(), State: known.State, Compaction: testCompaction,
		ElectionTicks: testElectionTicks, Tick: testTick, RequestTimeout: time.Second,
		Limits: &limits, Logger: slog.New(slog.DiscardHandler), Newest: command.NewestFormat, Roster: known.Members,
	})
	if err != nil {
		t.Fatal(err)
	}
	r.Begin(time.Unix(1_000_000, 0))
	ask := &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(candidate), To: new(r.cfg.Self), Term: new(term),
		Index: new(uint64(snapshot.FirstIndex)), LogTerm: new(uint64(1)),
	}
	if err := r.Step(ask); err != nil {
		t.Fatal(err)
	}
	answers := 0
	disks := raftlog.NewAppender(disk, log, func(responses []*raftpb.Message) {
		for _, m := range responses {
			if m.GetType() == raftpb.MsgVoteResp && m.GetTo() == candidate {
				answers++
				granted = !m.GetReject()
			}
		}
	})
	var appends []*raftpb.Message
	if err := r.Advance(func(out *Output) { appends = append(appends, out.Appends...) }); err != nil {
		t.Fatal(err)
	}
	if err := disks.WriteNow(appends); err != nil {
		t.Fatal(err)
	}
	if answers != 1 {
		t.Fatalf("%d answers to a candidate", answers)
	}
	return granted
}

// A member that starts again knows whom it gave its vote in a term: with a second
// one there would be two leaders of it.
func TestVoteIsRememberedAcrossAStart(t *testing.T) {
	disk := firstDisk(t, map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}, "n3": {NodeID: 3, Incarnation: 3}})
	for _, ask := range []struct {
		candidate, term uint64
		want            bool
	}{{2, 2, true}, {3, 2, false}, {2, 2, true}, {3, 3, true}, {2, 3, false}} {
		disk = disk.Reopen()
		if granted := voteFor(t, disk, ask.candidate, ask.term); granted != ask.want {
			t.Errorf("the vote for %d in term %d: %t, want %t", ask.candidate, ask.term, granted, ask.want)
		}
	}
}

// firstDisk is the disk of n1 when cluster 0xc1 has just been made, of these members.
func firstDisk(t *testing.T, members map[string]storage.MemberID) *storage.MemoryStorage {
	t.Helper()
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	id := storage.Identity{Name: "n1", ClusterName: "c", Incarnation: 1}
	if err := disk.SaveIdentity(id); err != nil {
		t.Fatal(err)
	}
	id.ClusterID, id.Members = 0xc1, members
	if err := disk.Bootstrap(id); err != nil {
		t.Fatal(err)
	}
	return disk
}
