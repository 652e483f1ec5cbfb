package grouprecord

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

// Status describes a group. The page and the command serve it as JSON.
type Status struct {
	Name string `json:"name"`
	// Leader holds the lock of the election that has the group's name.
	Leader    string     `json:"leader,omitempty"`
	Instances []Instance `json:"instances"`
	// Items is the length of the longest list of an instance. Unowned is by how much fewer are held.
	Items   int `json:"items"`
	Unowned int `json:"unowned"`
	// ListsDiffer says that instances have different lists, so there may be more items.
	ListsDiffer bool `json:"lists_differ,omitempty"`
	// Spreads says that an instance has a list, which may be empty.
	Spreads bool `json:"-"`
}

// Instance is an instance that has announced itself, or owns an item.
type Instance struct {
	ID    string `json:"id"`
	Items int    `json:"items"`
	// Gone marks one that has stopped or died, and still has items.
	Gone bool `json:"gone,omitempty"`
}

// tally is what the locks of one group say.
type tally struct {
	leader    string
	announced map[string]*client.LockInfo // the one that counts for each ID
	owned     map[string]int              // by ID
}

// List returns the groups whose names match a pattern, sorted by name.
func List(ctx context.Context, c client.RaftLockClient, pattern string) ([]Status, error) {
	groups := map[string]*tally{}
	leaders := &client.LockFilter{LockIDPattern: pattern, OnlyHeld: true, MetadataFilter: map[string]string{versionKey: version, input.LeadKey: "true"}}
	for _, filter := range []*client.LockFilter{Filter(pattern), leaders} {
		for lock, err := range client.Locks(ctx, c, filter) {
			if err != nil {
				return nil, err
			}
			name := GroupOf(lock.LockID)
			if groups[name] == nil {
				groups[name] = &tally{announced: map[string]*client.LockInfo{}, owned: map[string]int{}}
			}
			groups[name].count(lock, lock.LockID[len(name):])
		}
	}
	list := []Status{}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		list = append(list, groups[name].status(name))
	}
	return list, nil
}

func (t *tally) count(lock *client.LockInfo, suffix string) {
	switch h, _ := HolderOf(lock); {
	case suffix == "":
		t.leader = h.ID
	case strings.HasPrefix(suffix, itemInfix):
		t.owned[h.ID]++
	case strings.HasPrefix(suffix, instanceInfix) && (t.announced[h.ID] == nil || Precedence(lock, t.announced[h.ID]) < 0):
		t.announced[h.ID] = lock
	}
}

func (t *tally) status(name string) Status {
	s, lists := Status{Name: name, Leader: t.leader, Instances: []Instance{}}, map[string]bool{}
	for id, lock := range t.announced {
		a, _ := HolderOf(lock)
		s.Instances, s.Items = append(s.Instances, Instance{ID: id, Items: t.owned[id]}), max(s.Items, a.Items)
		if a.List != "" {
			lists[a.List] = true
		}
	}
	s.Unowned, s.ListsDiffer, s.Spreads = s.Items, len(lists) > 1, len(lists) > 0
	for id, items := range t.owned {
		lock, lives := t.announced[id]
		if !lives || Health(lock.Metadata[healthKey]) != Down { // that one holds its locks only to retry
			s.Unowned = max(0, s.Unowned-items)
		}
		if !lives {
			s.Instances = append(s.Instances, Instance{ID: id, Items: items, Gone: true})
		}
	}
	slices.SortFunc(s.Instances, func(a, b Instance) int { return cmp.Compare(a.ID, b.ID) })
	return s
}
