package grouprecord

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

// table answers the two listings of List.
type table struct {
	client.RaftLockClient
	locks []*client.LockInfo
}

func (t table) GetLocks(_ context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if req.Filter.MetadataFilter[input.LeadKey] != "" {
		return &client.GetLocksResult{Locks: t.locks[:1]}, nil
	}
	return &client.GetLocksResult{Locks: t.locks[1:]}, nil
}

func TestVersion1(t *testing.T) {
	var locks []*client.LockInfo
	text, err := os.ReadFile("testdata/version1.json")
	if err != nil || json.Unmarshal(text, &locks) != nil {
		t.Fatal("cannot read the fixture: ", err)
	}
	for _, lock := range locks[1:] {
		if h, ours := HolderOf(lock); !ours || !IsRecord(lock) || !maps.Equal(h.Encode(), lock.Metadata) {
			t.Errorf("%s is read as %+v", lock.LockID, h)
		}
	}
	if IsRecord(locks[0]) || ItemLock("billing", "7") != locks[2].LockID || len(NewInstanceLock("billing")) != len(locks[1].LockID) {
		t.Error("the names have changed")
	}
	groups, err := List(t.Context(), table{locks: locks}, "*")
	if got := fmt.Sprint(groups, err); got != "[{billing pod-1 [{pod-0 1 true} {pod-1 1 false}] 3 1 false true}] <nil>" {
		t.Errorf("got %s", got)
	}
}

func TestAnnouncementWithHealthAndStickyPlacement(t *testing.T) {
	var lock client.LockInfo
	text, err := os.ReadFile("testdata/announcement2.json")
	if err != nil || json.Unmarshal(text, &lock) != nil {
		t.Fatal("cannot read the fixture: ", err)
	}
	want := Holder{ID: "pod-1", List: "0123456789abcdef", Items: 3, Health: Unhealthy, Failing: NewItemSet("7"), Sticky: Steady, Capacity: 40}
	h, _ := HolderOf(&lock)
	if fmt.Sprint(h) != fmt.Sprint(want) || !maps.Equal(want.Encode(), lock.Metadata) || !h.Failing.Has(KeyOf("7")) || h.Failing.Has(KeyOf("8")) {
		t.Errorf("it is read as %+v", h)
	}
	for text, want := range map[string]Health{"ok": Healthy, "degraded": Degraded, "failing": Failing, "down": Down} {
		lock.Metadata[healthKey] = text
		if h, _ := HolderOf(&lock); h.Health != want {
			t.Errorf("%q is read as %q", text, h.Health)
		}
	}
	lock.Metadata[failingKey] = "AAAA"
	if h, _ := HolderOf(&lock); h.Failing != "" {
		t.Error("a malformed set is not empty")
	}
}
