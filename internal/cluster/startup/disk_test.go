package startup

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// The commit index of the last change may be gone after a power cut. The operator knows
// that it was made, and has put the present members into the configuration; another
// member still has the old list.
func TestStartsWithTheNamesBeforeAndAfterTheLastChange(t *testing.T) {
	found := storage.Recovered{
		Identity: &storage.Identity{Name: "n1", Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}, "n3": {NodeID: 3, Incarnation: 3}, "n4": {NodeID: 4, Incarnation: 4}}},
		Snapshot: &raftpb.SnapshotMetadata{Index: new(uint64(snapshot.FirstIndex)), Term: new(uint64(1))},
		Hard:     &raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(uint64(snapshot.FirstIndex))},
	}
	for i, name := range []string{"n4", "n3"} {
		node := found.Identity.Members[name].NodeID
		data, err := proto.Marshal((&membership.Change{Kind: membership.Remove, Name: name, Since: snapshot.FirstIndex, Node: node}).ConfChange())
		if err != nil {
			t.Fatal(err)
		}
		found.Entries = append(found.Entries, &raftpb.Entry{
			Type: raftpb.EntryConfChangeV2.Enum(), Term: new(uint64(2)), Index: new(uint64(snapshot.FirstIndex + 1 + i)), Data: data,
		})
	}
	known, err := recall(&Config{}, found)
	if err != nil {
		t.Fatal(err)
	}
	for names, fits := range map[string]bool{"n1 n2 n3 n4": true, "n1 n2 n3": true, "n1 n2": true, "n1": false, "n1 n2 n4": false} {
		cfg := Config{InitialCluster: map[string]string{}}
		for _, name := range strings.Fields(names) {
			cfg.InitialCluster[name] = "x"
		}
		if err := known.CheckNames(&cfg); (err == nil) != fits || !fits && !errors.Is(err, membership.ErrWrongCluster) {
			t.Errorf("with %s: %v", names, err)
		}
	}
}

// The last entry of a removed member is usually its removal. It cannot start with a list
// that lacks its own name.
func TestRemovedMemberIsNotAdvisedToAddItself(t *testing.T) {
	before := &membership.Roster{Members: []membership.Member{{Name: "n1"}, {Name: "n2"}}}
	known := Recovered{now: before, next: &membership.Roster{Members: before.Members[1:]}}
	known.Identity = &storage.Identity{Name: "n1", Members: memberIDs(before)}
	err := known.CheckNames(&Config{Name: "n1", InitialCluster: map[string]string{"n1": "x", "n2": "y", "n3": "z"}})
	if !errors.Is(err, membership.ErrWrongCluster) || strings.Contains(err.Error(), "start this member with InitialCluster n2=y,") {
		t.Errorf("error is %v", err)
	}
}

// A new member is started with a typo in its ClusterName, and its peers refuse it. The operator
// corrects the typo, but the directory has kept it. No other directory may get this advice.
func TestOnlyAnUnusedDirectoryOfAnotherNameIsToBeEmptied(t *testing.T) {
	members := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}}
	for what, id := range map[string]storage.Identity{
		"unused":    {},
		"formed":    {ClusterID: 7, Members: members},
		"forgotten": {Forgotten: []storage.Identity{{ClusterID: 7, Members: members}}},
	} {
		id.Name, id.ClusterName, id.Incarnation = "a", "typo", 1
		_, err := identityFor(&Config{Name: "a", ClusterName: "right"}, &id, nil)
		if !errors.Is(err, membership.ErrWrongCluster) || strings.Contains(err.Error(), "empty") != (what == "unused") {
			t.Errorf("%s directory: error is %v", what, err)
		}
	}
}

// A member restarts in the first start and forgets its cluster. Others have started in it
// after all, and have changed the members, so it joins. Its log in memory must begin where
// that on its disk does: the disk refuses the entries that follow the first snapshot.
func TestLogOfAMemberThatJoinsTheClusterThatItForgot(t *testing.T) {
	members := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}}
	formed := storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1, ClusterID: 7, Members: members}
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(disk.SaveIdentity(storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1}), disk.Bootstrap(formed)); err != nil {
		t.Fatal(err)
	}
	a, found, err := Open(&Config{Name: "a", ClusterName: "c", InitialCluster: map[string]string{"a": "x", "b": "y"}, Storage: disk.Reopen()})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.forget(a.Identity()); err != nil {
		t.Fatal(err)
	}
	if err := a.Join(a.Identity(), &Hello{Identity: storage.Identity{ClusterID: 7, Members: members}, MembersAt: 9}); err != nil {
		t.Fatal(err)
	}
	log, err := found.Log(a.Identity())
	if err != nil {
		t.Fatal(err)
	}
	if last, err := log.LastIndex(); err != nil || last != 0 || found.Members.Index != 9 {
		t.Errorf("the log ends at %d (%v), with the members of index %d; want 0 and 9", last, err, found.Members.Index)
	}
}

// A member restarts with a log that ends between its replacement and its second admission.
func TestRemovalFromBeforeTheAdmissionRefusesNoStart(t *testing.T) {
	id := &storage.Identity{Name: "n1", Joined: true, JoinedAt: 9, Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}}}
	for index, removed := range map[uint64]bool{8: false, 10: true} {
		_, err := identityFor(&Config{Name: "n1"}, id, &membership.Roster{Index: index})
		if errors.Is(err, membership.ErrRemoved) != removed {
			t.Errorf("after a removal in entry %d: %v", index, err)
		}
	}
}
