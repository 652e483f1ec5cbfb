package raftlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/localclient"
	"github.com/raftlock/raftlock/pb"
)

// Member is one place in the cluster.
type Member struct {
	Name string
	// NodeID is random, and belongs to a data directory: a member that comes
	// back with a new one has another. 0: nobody has come to the place yet.
	// Do not publish it: members also recognize each other by it.
	NodeID uint64
	// PeerAddress is where the member that was asked reaches this one: where its
	// configuration says, otherwise where AddMember said. An AddMember after it became
	// ready counts more than its configuration. It can miss one while it starts or is
	// cut off. Then restart it with the right address.
	PeerAddress string
	// ClientAddress is where it serves programs that do not embed, as far as the
	// member that was asked has been told; empty when it serves nobody.
	ClientAddress string
	// Voter: it takes part in votes. A member that has come anew is a learner
	// until it has caught up, and is let vote by the leader then.
	Voter  bool
	Leader bool
	// Up: the member that was asked can send to it and receives from it.
	Up bool
}

// The errors of changes of the members. Each is together with an error of
// package client, which says whether a repeat makes sense; all of these mean that
// nothing was changed.
var (
	// ErrNoSuchMember is returned by RemoveMember, ReplaceMember and
	// TransferLeadership for a name that no member has, or has any more: a removal
	// whose outcome was unknown had been made. Around client.ErrInvalidArgument.
	ErrNoSuchMember = errors.New("raftlock: no such member")
	// ErrMemberExists is returned by AddMember for a name that a member has which
	// was not added with the same address. Around client.ErrInvalidArgument.
	ErrMemberExists = errors.New("raftlock: a member of this name exists")
	// ErrChangeRefused is returned when the change would leave the cluster
	// without a majority that can be reached or with too many members, or the
	// member that should lead cannot. The text says what to do; a repeat after
	// that makes sense. Around client.ErrUnavailable.
	ErrChangeRefused = errors.New("raftlock: change of the members refused")
)

// Members returns who belongs to the cluster, by name. The read is linearizable:
// it sees every change that was answered before. It blocks until a majority has
// confirmed it, or ctx ends, and returns errors as Client().GetLockInfo does.
// A new member is shown as a voter only when a power cut cannot take its vote back.
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	const op = "Members"
	if err := n.local.CatchUp(ctx, op); err != nil {
		return nil, err
	}
	members, err := loop.Look(ctx, n.loop, func(r *replica.Replica) (list []Member) {
		st := r.Status()
		for _, m := range st.Roster.Members {
			// Ask now: after the second read, the name may be gone or have another address.
			address, _ := n.peers.Address(m.Name) // empty if a peer has told of its removal already
			list = append(list, Member{
				Name: m.Name, NodeID: m.Node, Voter: m.Voter,
				PeerAddress: cmp.Or(address, m.Address), ClientAddress: n.peers.ClientAddress(m.Name),
				Leader: m.Node != 0 && m.Node == st.Lead, Up: r.Connected(m.Node),
			})
		}
		return list
	})
	if err != nil {
		return nil, endedLook(ctx, op)
	}
	// The list may show a promotion that came after the first read. The leader answers
	// a second read only when that promotion survives a power cut.
	if err := n.local.CatchUp(ctx, op); err != nil {
		return nil, err
	}
	return members, nil
}

// endedLook is the error of a look into a member that has ended, or whose caller
// has gone.
func endedLook(ctx context.Context, op string) error {
	if ctx.Err() != nil {
		return localclient.ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err())
	}
	return localclient.ErrorOf(op, failure.MemberGone, nil)
}

// AddMember makes a place for a new member, which the others reach at
// peerAddress. It may be started then, with an empty storage and with the other
// members in its InitialCluster; it is a learner at first, and the leader lets it
// vote when it has caught up. Until it is there it counts for nothing.
// With package embed, an address off the loopback interface needs TLS or Insecure.
//
// If an answer is lost while the members change, client.ErrOutcomeUnknown may be in the error.
// Do not remove the name before AddMember has returned: a delayed repeat can make the empty place again.
//
// The name must be one that no member has; to add it once more with the same
// address is no error. Errors: ErrMemberExists, ErrChangeRefused if the cluster has
// 24 members already, and those that are common to all changes:
//
// A change may be made at any member and is made by the leader, one at a time;
// others wait for their turn. It blocks until a majority has the change on disk,
// or until ctx or RequestTimeout ends: then, and when this member is closed
// meanwhile, client.ErrOutcomeUnknown is in the error if the change may have been
// made. Make the same change again to find out. But a repeated RemoveMember or ReplaceMember
// also ends a new member of that name: if one may have started, call Members first.
func (n *Node) AddMember(ctx context.Context, name, peerAddress string) error {
	const op = "AddMember"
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
	if limited, ok := n.cfg.Transport.(interface{ BadAddress(string) string }); ok {
		if why := limited.BadAddress(peerAddress); why != "" {
			return changeFault(op, "peer_address", peerAddress, why)
		}
	}
	return n.askCurrent(ctx, op, &membership.Request{Change: membership.Change{Kind: membership.Add, Name: name, Address: peerAddress}})
}

// RemoveMember takes a member out of the cluster for good: the one that is there
// when it is called, under this name. If it runs it ends with ErrRemoved. A new one whose
// storage is still empty may wait for a place instead: stop it yourself. A leader
// that is to be removed hands the leadership over first. Errors: ErrNoSuchMember,
// ErrChangeRefused if without it no majority could be reached, and those of
// AddMember that are common to all changes. If the name was replaced or added again
// meanwhile, it keeps that place, and client.ErrOutcomeUnknown is in the error.
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	return n.vacate(ctx, "RemoveMember", membership.Remove, name)
}

// ReplaceMember lets a member come back that has lost its disk: it removes the
// one that is there when it is called, under this name, and keeps its place for
// the first one that comes with an empty storage. That one is a learner at first,
// as after AddMember. If the old one comes back instead, it ends with ErrRemoved.
// Stop a new member before you replace it: while its storage is still empty,
// it takes the place itself. If it is an initial member and crashes
// while it catches up, its next Open must reach another member, or it returns ErrRemoved.
//
// Errors as of RemoveMember. If the name was removed meanwhile, it has no place, and
// client.ErrOutcomeUnknown is in the error.
func (n *Node) ReplaceMember(ctx context.Context, name string) error {
	return n.vacate(ctx, "ReplaceMember", membership.Replace, name)
}

// TransferLeadership hands the leadership to a member that votes and can be
// reached, and returns when it leads. New calls wait meanwhile, for some milliseconds
// if it has caught up, otherwise for up to an election time-out. A member that was
// just handed the leadership serves for an election time-out before it hands it on.
// Errors: ErrNoSuchMember, ErrChangeRefused, and those of AddMember that are common.
//
// If that member is slow, is paused or fails just as it takes over, there is an election, now
// or when it goes on. So the leader may change although the call returns ErrChangeRefused.
//
// A renewal, forced release or change that a follower has just passed on may lose its answer.
// Its client repeats it as its RetryPolicy allows, or returns client.ErrOutcomeUnknown.
func (n *Node) TransferLeadership(ctx context.Context, name string) error {
	const op = "TransferLeadership"
	if why := membership.BadName(name); why != "" {
		return changeFault(op, "name", name, why)
	}
	return n.askCurrent(ctx, op, &membership.Request{Transfer: name})
}

func changeFault(op, field, value, why string) error {
	f := failure.New(pb.ErrorCode_INVALID_ARGUMENT, failure.OutcomeNotProposed, "%s %s", field, why)
	f.Details["field"], f.Details["value"] = field, fmt.Sprintf("%.64q", value)
	return localclient.ErrorOf(op, f, nil)
}

// tenancy finds out who has a name now. What is removed or replaced is that one,
// however often the leader has to be asked.
func (n *Node) tenancy(ctx context.Context, op, name string) (membership.Member, error) {
	if err := n.local.CatchUp(ctx, op); err != nil {
		return membership.Member{}, err
	}
	m, err := loop.Look(ctx, n.loop, func(r *replica.Replica) *membership.Member { return r.Status().Roster.Find(name) })
	switch {
	case err != nil:
		return membership.Member{}, endedLook(ctx, op)
	case m == nil:
		return membership.Member{}, changeError(op, failure.NoSuchMember(name), nil)
	}
	return *m, nil
}

// ask takes a request to the leader.
func (n *Node) ask(ctx context.Context, op string, req *membership.Request) error {
	if f, err := n.loop.ChangeMembers(ctx, req); f != nil {
		return changeError(op, f, err)
	}
	return nil
}

// askCurrent is ask after a majority has confirmed the leader. A leader answers a request that
// needs no entry from what it knows, and it may have been replaced.
func (n *Node) askCurrent(ctx context.Context, op string, req *membership.Request) error {
	ctx, cancel := n.life.Clock.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	if err := n.local.CatchUp(ctx, op); err != nil {
		return err
	}
	return n.ask(ctx, op, req)
}

// vacate removes or replaces the member that has a name now.
func (n *Node) vacate(ctx context.Context, op string, kind membership.ChangeKind, name string) error {
	ctx, cancel := n.life.Clock.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	m, err := n.tenancy(ctx, op, name)
	if err != nil {
		return err
	}
	err = n.ask(ctx, op, &membership.Request{Change: membership.Change{Kind: kind, Name: name, Since: m.Since}})
	end := context.Cause(n.life.Ctx)
	mayBeOvertaken := errors.Is(end, membership.ErrPlaceKept) != (kind == membership.Replace) || errors.Is(end, membership.ErrPlaceUnknown)
	if name == n.cfg.Name && errors.Is(err, ErrClosed) && errors.Is(end, ErrRemoved) && !mayBeOvertaken {
		return nil // this member is what was removed
	}
	return err
}

// changeError is the error that a failed membership request means.
func changeError(op string, f *failure.Failure, cause error) error {
	if f.Details[failure.DetailChange] != "" {
		f = f.Because(f.Message) // a remote caller gets only the text of the inner error
	}
	err := localclient.ErrorOf(op, f, cause)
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
