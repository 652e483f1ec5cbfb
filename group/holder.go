package group

import (
	"context"
	"errors"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// ErrVacant says that nobody leads, or owns the item. That is usual for a moment after an instance has stopped.
var ErrVacant = errors.New("group: nobody holds the lock at the moment")

// Holder is the instance that leads, or owns an item. It may have died less than a TTL ago.
type Holder struct {
	Instance
	// Token is the fencing token of its grant.
	Token int64
}

func holderOf(lock *client.LockInfo) Holder {
	if lock.OwnerID == "" {
		return Holder{}
	}
	h, ours := grouprecord.HolderOf(lock)
	if !ours && strings.Contains(lock.LockID, grouprecord.Stem) {
		h.Metadata = nil // the holder of this item is no instance, so it must not attract requests
	}
	return Holder{Instance{h.ID, h.Metadata}, lock.Version}
}

// Owner asks the cluster which instance owns an item of Spread, or returns ErrVacant. Any program
// may ask. In an outage, it fails as client.RaftLockClient.GetLockInfo does, so give ctx a deadline.
// WatchOwners answers without a call. A holder that has not taken the lock through Spread has no Metadata.
//
// The item can move at any time. So the receiver of a forwarded request must check that it still does the work.
func Owner(ctx context.Context, locks client.RaftLockClient, name, item string) (Holder, error) {
	if err := errors.Join(checkName(locks, name), checkItem(name, item)); err != nil {
		return Holder{}, err
	}
	return readHolder(ctx, locks, grouprecord.ItemLock(name, item))
}

func readHolder(ctx context.Context, locks client.RaftLockClient, name string) (Holder, error) {
	lock, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name})
	if err != nil && !errors.Is(err, client.ErrLockNotFound) {
		return Holder{}, err
	}
	if err != nil || lock == nil {
		lock = &client.LockInfo{}
	}
	if _, ours := grouprecord.HolderOf(lock); !ours { // a policy may hide the holder, or the whole grant
		if err := checkVisible(ctx, locks, name); err != nil {
			return Holder{}, err
		}
	}
	if lock.OwnerID == "" {
		return Holder{}, ErrVacant
	}
	return holderOf(lock), nil
}
