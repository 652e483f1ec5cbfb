package guard

import (
	"cmp"
	"errors"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// An owner has these names:
//
//	in the table      for billing    for other identities
//	billing::web-1    web-1          billing::web-1
//	web-1             ::web-1        ::web-1                 a client in a member's process
const (
	separator = "::"
	// hidden stands for an owner that the caller may not see.
	hidden = "(hidden)"
)

// storedOwner is the table's name for one of the caller's ClientIDs.
func (c *caller) storedOwner(clientID string) (string, error) {
	prefix := c.identity + separator
	fault := input.ID("client_id", clientID)
	if room := input.MaxID - len(prefix); fault == nil && len(clientID) > room {
		fault = input.OutOfRange("client_id", clientID, "1", strconv.Itoa(room))
	}
	if fault == nil {
		return prefix + clientID, nil
	}
	err := refusal(pb.ErrorCode_INVALID_ARGUMENT, client.NewValidationError(fault.Field, fault.Value, fault.Why))
	err.Details["field"], err.Details["value"] = fault.Field, fault.Value
	if fault.Max != "" {
		err.Details["min"], err.Details["max"] = fault.Min, fault.Max
	}
	return "", err
}

func (c *caller) owns(owner string) bool { return strings.HasPrefix(owner, c.identity+separator) }

// displayOwner is the caller's name for an owner in the table. No two owners get the same.
func (c *caller) displayOwner(owner string) string {
	identity, rest, qualified := strings.Cut(owner, separator)
	switch {
	case owner == "":
		return ""
	case !qualified || identity == "":
		return separator + owner
	case identity == c.identity && rest != "" && !strings.Contains(rest, separator):
		return rest
	}
	return owner
}

// resolve is the inverse of displayOwner.
func (c *caller) resolve(shown string) string {
	if owner, inProcess := strings.CutPrefix(shown, separator); inProcess {
		return owner
	}
	if shown == "" || strings.Contains(shown, separator) {
		return shown
	}
	return c.identity + separator + shown
}

// showIfAllowed is displayOwner, but hides other identities from a caller that may not look.
func (c *caller) showIfAllowed(rights *access.Rights, lock, owner string) string {
	if owner == "" || c.owns(owner) || rights != nil && rights.Allow(access.Look, lock) {
		return c.displayOwner(owner)
	}
	return hidden
}

// setOwner rewrites a grant that the caller has got for clientID.
func setOwner(lock *client.Lock, clientID string) {
	if lock != nil {
		lock.OwnerID = clientID
	}
}

// refusedAs rewrites the holder that a refusal names. rights is nil if they are lost.
func (c *caller) refusedAs(rights *access.Rights, lock string, err error) error {
	refused, ok := errors.AsType[*client.ClientError](err)
	if !ok || refused.Details["owner_id"] == "" {
		return err
	}
	details := maps.Clone(refused.Details)
	details["owner_id"] = c.showIfAllowed(rights, lock, details["owner_id"])
	return client.NewClientError(refused.Op, refused.Err, refused.Code, details)
}

// describe is a lock as the caller may see it.
func (c *caller) describe(rights *access.Rights, info *client.LockInfo) *client.LockInfo {
	if !rights.Allow(access.Look, info.LockID) {
		info = c.ownPart(info)
	}
	info.OwnerID = c.showIfAllowed(rights, info.LockID, info.OwnerID)
	for _, w := range info.WaitersInfo {
		w.ClientID = c.displayOwner(w.ClientID)
	}
	for _, h := range info.Holders {
		h.ClientID = c.displayOwner(h.ClientID)
	}
	return info
}

// mayLook reports whether the rights that were last asked for show a lock.
func (c *caller) mayLook(lock string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest.Allow(access.Look, lock)
}

// ownPart is what a caller learns by trying to take the lock, and its own grants and waits.
// It names each field that it keeps, so that a new field is hidden until somebody decides.
func (c *caller) ownPart(info *client.LockInfo) *client.LockInfo {
	part := &client.LockInfo{LockID: info.LockID, OwnerID: info.OwnerID, Version: info.Version, ExpiresAt: info.ExpiresAt}
	if c.owns(info.OwnerID) {
		part.AcquiredAt, part.Metadata = info.AcquiredAt, info.Metadata
	}
	for _, w := range info.WaitersInfo {
		if c.owns(w.ClientID) {
			part.WaitersInfo = append(part.WaitersInfo, w)
			part.WaiterCount++
		}
	}
	for _, h := range info.Holders {
		if c.owns(h.ClientID) {
			part.Holders = append(part.Holders, h)
		}
	}
	return part
}

// visibleStatus is a member's status as the caller may see it. Like ownPart, it names what it keeps.
func visibleStatus(rights *access.Rights, all *client.ClusterStatus) *client.ClusterStatus {
	if rights.Administer {
		return all
	}
	part := &client.ClusterStatus{Health: visibleHealth(rights, all.Health)}
	if raft := all.RaftStatus; raft != nil {
		part.RaftStatus = &client.RaftStatus{NodeID: raft.NodeID, Role: raft.Role, Term: raft.Term, LeaderID: raft.LeaderID}
	}
	if seesAll(rights) {
		part.LockStats = all.LockStats
	}
	return part
}

func visibleHealth(rights *access.Rights, all *client.HealthStatus) *client.HealthStatus {
	rights = cmp.Or(rights, &access.Rights{})
	if all == nil || rights.Administer {
		return all
	}
	part := &client.HealthStatus{
		Status: all.Status, Message: all.Message, IsRaftLeader: all.IsRaftLeader, RaftLeaderAddress: all.RaftLeaderAddress,
		RaftTerm: all.RaftTerm, Uptime: all.Uptime, LastHealthCheckAt: all.LastHealthCheckAt, PauseLeft: all.PauseLeft, Warning: all.Warning,
	}
	if c := all.Conditions; c != nil {
		part.Conditions = &client.Conditions{Transition: c.Transition, TakeoverIn: c.TakeoverIn, ProblemKind: c.ProblemKind}
	}
	if seesAll(rights) {
		part.CurrentActiveLocks, part.CurrentTotalWaiters = all.CurrentActiveLocks, all.CurrentTotalWaiters
	}
	return part
}

// seesAll reports whether the caller may look at every lock.
func seesAll(rights *access.Rights) bool {
	return slices.Contains(rights.Look, "*") || slices.Contains(rights.Force, "*")
}

// scopeOf is a hash of the patterns that decide which locks a caller sees, 0 if it sees all.
// It is the same at every member, and for every order of the patterns.
func scopeOf(rights *access.Rights) int64 {
	if seesAll(rights) {
		return 0
	}
	patterns := slices.Concat(rights.Look, rights.Force)
	slices.Sort(patterns)
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(strings.Join(patterns, "\x00"))) // it never fails
	return int64(hash.Sum64()>>1 | 1)
}
