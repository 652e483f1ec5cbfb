package bootstrap

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/storage"
)

// The incarnations that the others say become their ids in raft, for good.
func TestNoClusterIsMadeOfImpossibleIDs(t *testing.T) {
	for name, id := range map[string]uint64{"none": 0, "reserved": raft.LocalAppendThread, "another's": 2} {
		disk := storage.NewMemoryStorage()
		mine := storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1}
		if _, err := disk.Load(); err != nil {
			t.Fatal(err)
		}
		if err := disk.SaveIdentity(mine); err != nil {
			t.Fatal(err)
		}
		a := New(&Config{Storage: disk, InitialCluster: map[string]string{"a": "a", "b": "b", "c": "c"}}, mine)
		err := a.form(mine, map[string]Hello{
			"b": {Identity: storage.Identity{Name: "b", Incarnation: 2}},
			"c": {Identity: storage.Identity{Name: "c", Incarnation: id}},
		})
		if !errors.Is(err, errNotYet) {
			t.Errorf("%s: got %v, want that the first start waits", name, err)
		}
	}
}
