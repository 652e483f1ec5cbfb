package raftlock

import (
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// The errors of a member itself. What a lock call returns is in package client.
var (
	// ErrClosed is the cause in the error of a call that was pending when the
	// member was closed, or came later. That error is client.ErrClientClosed, too.
	// The call may go to another member; what had
	// been proposed is unknown (client.ErrOutcomeUnknown is in the error then).
	ErrClosed = lifetime.ErrClosed

	// ErrDiskLost is what a member ends with (Done, Err) when the others know
	// its name with another data directory: it has lost the votes it gave and
	// must not vote again. Nothing but a change of the members makes another
	// start with the same directory succeed. Put the old directory back, or call
	// Node.ReplaceMember with its name at a member that runs (raftlock member
	// replace NAME), and start it again with an empty one. The only member of a cluster
	// ends with it too when a larger one of the same name knows its name with another
	// data directory: it has founded again, alone, what has grown since.
	//
	// While the cluster has no leader, the member may wait instead, also if all members
	// are up. Its health then says that a peer knows it with another disk.
	ErrDiskLost = membership.ErrDiskLost

	// ErrRemoved is what a member ends with (Done, Err; Open returns it too) when
	// it belongs to the cluster no more: it was removed, or replaced, by a call of
	// RemoveMember or ReplaceMember, perhaps while it was away. Its data directory
	// is of no use any more. To have a member of that name again, start it with an
	// empty one, after AddMember where it was removed.
	//
	// A member that was away hears of its removal only at the peer addresses that it knows.
	// If no member is left at any of them, it goes on without serving: stop it yourself.
	ErrRemoved = membership.ErrRemoved

	// ErrWrongCluster is in the error of Open when the data directory belongs
	// to another member or cluster than Config says, or was made with other
	// members; the text names both. Nothing was changed; mend the configuration.
	ErrWrongCluster = membership.ErrWrongCluster

	// ErrUnknownFormat is what a member ends with when its log holds something
	// that a newer build wrote and this one cannot read. Nothing of it was
	// applied, for the replicas would diverge. Run the newer build.
	ErrUnknownFormat = codec.ErrUnknownFormat

	// ErrCorrupt is in the error of Open when a file of the data directory is damaged.
	// The text names the file, the offset and what to do. Nothing was changed.
	ErrCorrupt = storage.ErrCorrupt

	// ErrLocked is in the error of Open when another member has the data directory open.
	// Stop that member. Never delete the file LOCK: two members could then destroy each other's writes.
	// With Join, an instance also ends with it if its directory is a copy of a running voter's.
	ErrLocked = storage.ErrLocked
)
