package grouprecord

import (
	"cmp"
	"crypto/rand"
	"maps"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

const (
	// Stem follows the group's name in the locks of its instances and items.
	Stem = input.GroupStem

	instanceInfix = Stem + "instance:"
	itemInfix     = Stem + "item:"
	randomChars   = 16

	// MaxName is the longest name of a group, in bytes.
	MaxName = input.MaxID - len(instanceInfix) - randomChars

	// KeyPrefix begins the keys of metadata that are not the user's.
	KeyPrefix = "raftlock_"
	// MaxEntries is how many entries of metadata are left to the user.
	MaxEntries = 24

	versionKey, version = input.GroupKey, "1"
	idKey               = KeyPrefix + "instance"
	listKey             = KeyPrefix + "list"
	itemsKey            = KeyPrefix + "items"
	healthKey           = KeyPrefix + "health"
	failingKey          = KeyPrefix + "failing"
	stickyKey           = KeyPrefix + "sticky"
	capacityKey         = KeyPrefix + "capacity"

	// listSuffix follows the hash of an instance that may not run what Balance gives it.
	// It is part of the format. Readers cut it off.
	listSuffix = "+2"
)

// Health says whether an instance can run work. It is empty if the instance announces none.
type Health string

// Only Unhealthy affects placement, so other values can be added.
const (
	Healthy   Health = "ok"
	Degraded  Health = "degraded"  // some of its work fails, and is retried in place
	Failing   Health = "failing"   // at least half of it does
	Down      Health = "down"      // all of it does, which is more than one item
	Unhealthy Health = "unhealthy" // it keeps its running items, and gets others only if nobody else can
)

// Stage says whether an instance has been up for its sticky delay. It is empty without sticky placement.
type Stage string

// Running items move only to a steady instance.
const (
	Young  Stage = "young"
	Steady Stage = "steady"
)

// IsName reports whether the locks of a group with this name can be told from those of all others.
func IsName(group string) bool {
	return len(group) <= MaxName && !strings.ContainsAny(group, "*?") && !strings.Contains(group+":", Stem)
}

// NewInstanceLock returns an unused name for the lock that shows that an instance lives.
func NewInstanceLock(group string) string { return group + instanceInfix + rand.Text()[:randomChars] }

// ItemLock is the name of an item's lock.
func ItemLock(group, item string) string { return group + itemInfix + item }

// IsItemLock reports whether ItemLock returns that name.
func IsItemLock(lockID string) bool { return strings.HasPrefix(lockID, ItemLock(GroupOf(lockID), "")) }

// InstancePrefix begins the names of the locks of a group's instances.
func InstancePrefix(group string) string { return group + instanceInfix }

// Filter selects the locks of instances and items in the groups whose names match a pattern.
func Filter(pattern string) *client.LockFilter {
	return &client.LockFilter{LockIDPattern: pattern + Stem + "*", OnlyHeld: true, MetadataFilter: map[string]string{versionKey: version}}
}

// IsRecord reports whether a lock is held for an instance or an item. The lock of an election is not.
func IsRecord(lock *client.LockInfo) bool {
	return lock.Metadata[versionKey] == version && strings.Contains(lock.LockID, Stem)
}

// GroupOf returns the group of a lock for which IsRecord is true.
func GroupOf(lockID string) string {
	group, _, _ := strings.Cut(lockID, Stem)
	return group
}

// Holder is what an instance says about itself in the metadata of its locks.
type Holder struct {
	ID       string
	Metadata map[string]string // the user's

	// List is a hash of the items that it spreads, and Items is their number. Only its own lock has them.
	List  string
	Items int

	// These come only with a List.
	Health   Health
	Failing  ItemSet // the items that others should run, because they keep failing here
	Sticky   Stage
	Capacity int // 0 is no limit
}

// Encode returns the metadata of a lock.
func (h Holder) Encode() map[string]string {
	all := map[string]string{versionKey: version, idKey: h.ID}
	maps.Copy(all, h.Metadata)
	if h.List != "" {
		all[listKey], all[itemsKey] = h.List, strconv.Itoa(h.Items)
	}
	if h.Sticky != "" || h.Health == Unhealthy || h.Failing != "" {
		all[listKey] += listSuffix
	}
	if h.Capacity > 0 {
		all[capacityKey] = strconv.Itoa(h.Capacity)
	}
	for key, value := range map[string]string{healthKey: string(h.Health), failingKey: h.Failing.encode(), stickyKey: string(h.Sticky)} {
		if value != "" {
			all[key] = value
		}
	}
	return all
}

// Precedence sorts the announcements of one ID, so that the first one counts. One with a list
// comes first, or a plain one beside it would take the instance's items away. Then the latest does.
func Precedence(a, b *client.LockInfo) int {
	lists := func(lock *client.LockInfo) int { return min(len(lock.Metadata[listKey]), 1) }
	return cmp.Or(lists(b)-lists(a), cmp.Compare(b.Version, a.Version))
}

// IDOf returns only the ID that HolderOf reads from a held lock.
func IDOf(lock *client.LockInfo) string {
	if lock.Metadata[versionKey] != version {
		return lock.OwnerID
	}
	return cmp.Or(lock.Metadata[idKey], lock.OwnerID)
}

// HolderOf reads a lock. ours is false if it is free, or if package group has not taken it. The ID
// is then the lock's owner.
func HolderOf(lock *client.LockInfo) (h Holder, ours bool) {
	if lock.OwnerID == "" {
		return Holder{}, false
	}
	h = Holder{ID: lock.OwnerID, Metadata: maps.Clone(lock.Metadata)}
	maps.DeleteFunc(h.Metadata, func(key, _ string) bool { return strings.HasPrefix(key, KeyPrefix) })
	if lock.Metadata[versionKey] != version || lock.Metadata[idKey] == "" {
		return h, false
	}
	items, _ := strconv.ParseUint(lock.Metadata[itemsKey], 10, 24) // 0 if it is missing
	h.ID, h.List, h.Items = lock.Metadata[idKey], strings.TrimSuffix(lock.Metadata[listKey], listSuffix), int(items)
	if h.List != "" {
		capacity, _ := strconv.ParseUint(lock.Metadata[capacityKey], 10, 24) // likewise
		h.Health, h.Failing = Health(lock.Metadata[healthKey]), decodeItemSet(lock.Metadata[failingKey])
		h.Sticky, h.Capacity = Stage(lock.Metadata[stickyKey]), int(capacity)
	}
	return h, true
}
