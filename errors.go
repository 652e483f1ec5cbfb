package raftlock

import (
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// This file has the errors with which a Node (node.go) fails. members.go has those of membership changes.

// Errors that prevent a member from starting or stop it. The errors of lock calls are defined in
// package client.
var (
	// ErrClosed is wrapped, along with client.ErrClientClosed, in the error of a call that was
	// pending when the member was closed, or was made afterwards. You can retry the call on another
	// member. If it may have been applied, the error also wraps client.ErrOutcomeUnknown.
	ErrClosed = lifetime.ErrClosed

	// ErrDiskLost is returned by [Node.Err] if the cluster knows this member with a different data
	// directory. The member has forgotten its votes, and must not vote again, so a restart alone
	// does not help. Either restore the old directory, or call [Node.ReplaceMember] on a running
	// member (raftlock member replace NAME) and restart this one with an empty directory.
	//
	// A member also fails with ErrDiskLost if the leader shows that its log lacks entries which it
	// has acknowledged, as after a rollback of its disk. Replace it in the same way. With automatic membership,
	// only restart it with an empty directory.
	//
	// A single-member cluster also fails with ErrDiskLost if a larger cluster of the same name
	// knows its member with a different data directory. This happens when the first member of a
	// cluster that has since grown is bootstrapped again.
	//
	// While the cluster has no leader, the member may wait instead of failing, even if all members
	// are up. Its health status then reports that a peer knows it with another disk.
	ErrDiskLost = membership.ErrDiskLost

	// ErrRemoved is returned by [Open] or [Node.Err] if the member was removed by RemoveMember or
	// ReplaceMember, possibly while it was down. Its data directory can no longer be used. To reuse
	// the name, start the member with an empty directory. After RemoveMember, call AddMember first.
	//
	// A member that was down can learn of its removal only from the peer addresses that it knows.
	// If no member remains at any of them, it keeps running without serving, and you must stop it.
	ErrRemoved = membership.ErrRemoved

	// ErrWrongCluster is wrapped in the error of [Open] if the data directory was created with a
	// different member name, cluster name or member list. The message shows both the stored and the
	// configured values. The directory is left unchanged; correct the configuration.
	ErrWrongCluster = membership.ErrWrongCluster

	// ErrUnknownFormat is the error with which a member fails if its log contains data from a newer
	// version that it cannot read. The data is not applied, because the replicas would diverge. Run
	// the newer version.
	ErrUnknownFormat = codec.ErrUnknownFormat

	// ErrCorrupt is wrapped in the error of [Open] if a file in the data directory is damaged. The
	// message names the file and offset, and says what to do. The directory is left unchanged.
	ErrCorrupt = storage.ErrCorrupt

	// ErrLocked is wrapped in the error of [Open] if another member has the data directory open.
	// Stop that member. Never delete the file LOCK: two members could then destroy each other's
	// writes. With automatic membership, an instance also fails with ErrLocked if its directory is
	// a copy of a running voter's.
	ErrLocked = storage.ErrLocked
)
