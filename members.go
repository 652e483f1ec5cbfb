package raftlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/base/errtext"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/pb"
)

// This file has the methods by which an operator changes the members of a cluster through a Node (node.go). They pass
// each request to the leader, where internal/consensus/replica turns it into a raft configuration change.

// Member describes one member of the cluster.
type Member struct {
	Name string
	// NodeID is a random ID that is tied to the member's data directory, so it changes if the
	// directory is replaced. It is 0 if the member was added, but has not joined yet. Do not
	// publish it, because members also use it to recognize each other.
	NodeID uint64
	// PeerAddress is the address at which the queried node reaches this member. It comes from the
	// node's configuration, or else from AddMember. An AddMember call after the node became ready
	// overrides the configuration. A node can miss an AddMember call while it is starting or
	// disconnected; in that case, restart it with the correct address.
	PeerAddress string
	// ClientAddress is the address at which the member serves remote clients, as far as the queried
	// node knows. It is empty if the member serves none.
	ClientAddress string
	// Voter reports whether the member counts towards the quorum. A new member is a learner until
	// it has caught up and the leader promotes it.
	Voter  bool
	Leader bool
	// Up reports whether the queried node can exchange messages with the member in both directions.
	Up bool
}

// Errors of membership changes. Each means that nothing was changed. The returned error also wraps
// an error of package client, which indicates whether a retry can succeed.
var (
	// ErrNoSuchMember is returned by RemoveMember, ReplaceMember and TransferLeadership if no
	// member has the given name. When you retry a removal whose outcome was unknown, it means that
	// the removal succeeded. The error also wraps client.ErrInvalidArgument.
	ErrNoSuchMember = errtext.New("no such member")
	// ErrMemberExists is returned by AddMember if the name is in use, unless that member was added
	// with the same address. The error also wraps client.ErrInvalidArgument.
	ErrMemberExists = errtext.New("a member of this name exists")
	// ErrChangeRefused is returned if a change would leave the cluster without a reachable quorum
	// or with too many members, or if the target of a leadership transfer cannot take over. The
	// message says what to fix before you retry. The error also wraps client.ErrUnavailable.
	ErrChangeRefused = errtext.New("change of the members refused")
)

// Members returns the cluster's members, sorted by name. The read is linearizable: it reflects
// every change that completed before the call. Members blocks until a quorum has confirmed the read
// or ctx is done, and returns the same errors as GetLockInfo. A new member is listed as a voter
// only once its promotion would survive a power failure.
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	const op = "Members"
	if err := n.local.CatchUp(ctx, op); err != nil {
		return nil, err
	}
	members, err := n.loop.Look(ctx, func(r *replica.Replica) (list []Member) {
		st := r.Status()
		for _, m := range st.Roster.Members {
			// Get the address now, because the member may be removed or moved before the second read.
			address, _ := n.peers.Address(m.Name) // empty if a peer has already reported its removal
			list = append(list, Member{
				Name: m.Name, NodeID: m.Node, Voter: m.Voter,
				PeerAddress: cmp.Or(address, m.Address), ClientAddress: n.peers.ClientAddress(m.Name),
				Leader: m.Node != 0 && m.Node == st.Lead, Up: r.Connected(m.Node),
			})
		}
		return list
	})
	if err != nil {
		return nil, interruptedRead(ctx, op)
	}
	// The list may show a promotion that came after the first read. The leader answers
	// a second read only when that promotion survives a power cut.
	if err := n.local.CatchUp(ctx, op); err != nil {
		return nil, err
	}
	return members, nil
}

// interruptedRead returns the error for a read of the loop that was interrupted by ctx, or by the member's end.
func interruptedRead(ctx context.Context, op string) error {
	if ctx.Err() != nil {
		return nodebackend.ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err())
	}
	return nodebackend.ErrorOf(op, failure.MemberGone, nil)
}

// AddMember adds a member that the others reach at peerAddress. Start it afterwards, with empty
// storage and with the other members in its InitialCluster. It joins as a learner, and does not
// count towards the quorum until it has caught up and the leader promotes it. With package embed,
// an address other than loopback requires TLS or Insecure.
//
// AddMember returns [ErrMemberExists] if the name is in use, but adding a member again with the
// same address succeeds. It returns [ErrChangeRefused] if the cluster already has 24 members. If a
// response is lost during another membership change, the error may wrap client.ErrOutcomeUnknown.
// Do not remove the member before AddMember has returned, because a delayed retry could add it
// again.
//
// The following applies to all membership changes. You can request a change on any member, and the
// leader applies them one at a time. The call blocks until a quorum has stored the change, ctx is
// done, RequestTimeout expires, or the node is closed. If it fails although the change may have
// been applied, the error wraps client.ErrOutcomeUnknown. Repeat the call to find out. But a
// repeated RemoveMember or ReplaceMember also removes a new member of the same name, so call
// Members first if one may have started.
func (n *Node) AddMember(ctx context.Context, name, peerAddress string) error {
	const op = "AddMember"
	owned.Strings(&name, &peerAddress)
	if why := membership.BadName(name); why != "" {
		return changeFault(op, "name", name, why)
	}
	if peerAddress == "" || len(peerAddress) > membership.MaxAddressBytes {
		return changeFault(op, "peer_address", peerAddress, fmt.Sprintf("is required, of at most %d bytes", membership.MaxAddressBytes))
	}
	if !utf8.ValidString(peerAddress) {
		return changeFault(op, "peer_address", peerAddress, "is not UTF-8")
	}
	if n.cfg.Transport == nil {
		return changeError(op, failure.RefusedChange(failure.ChangeRefused, pb.ErrorCode_UNAVAILABLE, "this member was opened without a Transport, so it cannot reach other members"), nil)
	}
	if check := n.cfg.Hooks.BadAddress; check != nil {
		if why := check(peerAddress); why != "" {
			return changeFault(op, "peer_address", peerAddress, why)
		}
	}
	return n.askCurrent(ctx, op, &membership.Request{Change: membership.Change{Kind: membership.Add, Name: name, Address: peerAddress}})
}

// RemoveMember permanently removes the member that currently has the given name. If that member is
// the leader, it first transfers the leadership. A running member then fails with [ErrRemoved]. A
// new member whose storage is still empty may keep waiting to join instead, and you must stop it.
//
// RemoveMember returns [ErrNoSuchMember] for an unknown name, and [ErrChangeRefused] if the
// remaining members would have no reachable quorum. If the member was concurrently replaced or
// added again, the new member stays, and the error wraps client.ErrOutcomeUnknown. See
// [Node.AddMember] for errors common to all changes.
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	return n.removeOrReplace(ctx, "RemoveMember", membership.Remove, name)
}

// ReplaceMember lets a member rejoin after it has lost its disk. It removes the member that
// currently has the given name, and reserves the name for the first node that joins with empty
// storage. That node starts as a learner, as after AddMember. If the old member returns, it fails
// with [ErrRemoved].
//
// Stop a new member before you replace it, because it would join as its own replacement while its
// storage is still empty. If the replacement of an initial member crashes while catching up, its
// next Open must reach another member, or it returns ErrRemoved.
//
// ReplaceMember returns the same errors as [Node.RemoveMember]. If the member was concurrently
// removed, it stays removed, and the error wraps client.ErrOutcomeUnknown.
func (n *Node) ReplaceMember(ctx context.Context, name string) error {
	return n.removeOrReplace(ctx, "ReplaceMember", membership.Replace, name)
}

// TransferLeadership makes the named member the leader, and waits for the transfer to complete. The
// member must be a reachable voter. New calls are delayed during the transfer: by a few
// milliseconds if the member is up to date, and otherwise by up to an election timeout. After a
// transfer, the new leader serves for one election timeout before it transfers the leadership
// again.
//
// It returns [ErrNoSuchMember], [ErrChangeRefused], or one of the common errors described at
// [Node.AddMember]. If the member is slow, freezes or fails during the transfer, an election
// follows, either immediately or when it resumes. So the leader may change even after
// ErrChangeRefused.
//
// The response to a renewal, forced release or membership change that a follower has just forwarded
// may be lost. The client then retries according to its RetryPolicy, or returns
// client.ErrOutcomeUnknown.
func (n *Node) TransferLeadership(ctx context.Context, name string) error {
	const op = "TransferLeadership"
	if why := membership.BadName(name); why != "" {
		return changeFault(op, "name", name, why)
	}
	return n.askCurrent(ctx, op, &membership.Request{Transfer: strings.Clone(name)})
}

func changeFault(op, field, value, why string) error {
	f := failure.New(pb.ErrorCode_INVALID_ARGUMENT, failure.OutcomeNotProposed, "%s %s", field, why)
	f.Details["field"], f.Details["value"] = field, fmt.Sprintf("%.64q", value)
	return nodebackend.ErrorOf(op, f, nil)
}

// currentMember returns the member that has a name now. A removal names exactly that member, so that a retry cannot
// remove a successor with the same name.
func (n *Node) currentMember(ctx context.Context, op, name string) (membership.Member, error) {
	if err := n.local.CatchUp(ctx, op); err != nil {
		return membership.Member{}, err
	}
	m, err := n.loop.Look(ctx, func(r *replica.Replica) *membership.Member { return r.Status().Roster.Find(name) })
	switch {
	case err != nil:
		return membership.Member{}, interruptedRead(ctx, op)
	case m == nil:
		return membership.Member{}, changeError(op, failure.NoSuchMember(name), nil)
	}
	return *m, nil
}

// ask sends a membership request to the leader.
func (n *Node) ask(ctx context.Context, op string, req *membership.Request) error {
	if f, err := n.loop.ChangeMembers(ctx, req); f != nil {
		return changeError(op, f, err)
	}
	return nil
}

// askCurrent is ask after a quorum has confirmed the leader. A request that changes nothing writes no entry, so a
// deposed leader could otherwise answer it from outdated state.
func (n *Node) askCurrent(ctx context.Context, op string, req *membership.Request) error {
	ctx, cancel := n.life.Clock.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	if err := n.local.CatchUp(ctx, op); err != nil {
		return err
	}
	return n.ask(ctx, op, req)
}

// removeOrReplace removes or replaces the member that has a name now.
func (n *Node) removeOrReplace(ctx context.Context, op string, kind membership.ChangeKind, name string) error {
	name = strings.Clone(name)
	ctx, cancel := n.life.Clock.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	m, err := n.currentMember(ctx, op, name)
	if err != nil {
		return err
	}
	err = n.ask(ctx, op, &membership.Request{Change: membership.Change{Kind: kind, Name: name, Since: m.Since}})
	end := context.Cause(n.life.Ctx)
	// The cause of this member's end says whether its name is still reserved, as after Replace, or not, as after Remove.
	// If that does not match the request, or is unknown, a concurrent change may have removed the member instead.
	mayBeOvertaken := errors.Is(end, membership.ErrPlaceKept) != (kind == membership.Replace) || errors.Is(end, membership.ErrPlaceUnknown)
	if name == n.cfg.Name && errors.Is(err, ErrClosed) && errors.Is(end, ErrRemoved) && !mayBeOvertaken {
		return nil // this member has removed itself, and has therefore stopped
	}
	return err
}

// changeError converts the failure of a membership request into a public error.
func changeError(op string, f *failure.Failure, cause error) error {
	if f.Details[failure.DetailChange] != "" {
		f = f.Because(f.Message) // a remote caller gets only the text of the inner error
	}
	err := nodebackend.ErrorOf(op, f, cause)
	switch f.Details[failure.DetailChange] {
	case failure.ChangeExists:
		return fmt.Errorf("%w: %w", ErrMemberExists, err)
	case failure.ChangeUnknown:
		return fmt.Errorf("%w: %w", ErrNoSuchMember, err)
	case failure.ChangeRefused:
		return fmt.Errorf("%w: %w", ErrChangeRefused, err)
	case failure.ChangeTaken:
		return fmt.Errorf("%w: %w", ErrDiskLost, err)
	}
	return err
}
