package guard

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// revokingAfter returns a gate at which ada may take and see all locks, but only for d.
func revokingAfter(d time.Duration, audit *slog.Logger) *Gate {
	changed := make(chan struct{})
	time.AfterFunc(d, func() { close(changed) })
	return NewGate(func(context.Context, access.Call) (access.Rights, error) {
		if chans.IsClosed(changed) {
			return access.Rights{Identity: "ada"}, nil
		}
		return access.Rights{Identity: "ada", Lock: []string{"*"}, Look: []string{"*"}, Changed: changed}, nil
	}, audit)
}

// leaderless is a member that gets a leader after 3 s. It notes why a call has ended before.
type leaderless struct {
	backend.Backend
	cause error
}

func (m *leaderless) await(ctx context.Context) error {
	select {
	case <-ctx.Done():
		m.cause = context.Cause(ctx)
		return errors.Join(ctx.Err(), client.ErrOutcomeUnknown)
	case <-time.After(3 * time.Second):
		return nil
	}
}

func (m *leaderless) Acquire(ctx context.Context, by backend.Caller, _ *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{}, m.await(ctx)
}

func (m *leaderless) EnqueueWaiter(ctx context.Context, by backend.Caller, _ *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	return &client.EnqueueResult{}, m.await(ctx)
}

func TestCallThatWaitsForALeaderEndsWithItsPermission(t *testing.T) {
	for method, call := range map[string]func(context.Context, Client) error{
		acquire: func(ctx context.Context, c Client) error {
			_, err := c.Acquire(ctx, 0, &client.AcquireRequest{LockID: "a", ClientID: "web"})
			return err
		},
		pb.RaftLock_EnqueueWaiter_FullMethodName: func(ctx context.Context, c Client) error {
			_, err := c.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "a", ClientID: "web"})
			return err
		},
	} {
		for _, after := range []time.Duration{time.Millisecond, time.Second, time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				ctx, err := revokingAfter(after, nil).Admit(t.Context(), Call{Call: access.Call{Method: method, Lock: "a"}})
				if err != nil {
					t.Fatal(err)
				}
				member := new(leaderless)
				err = call(ctx, NewClient(member))
				ended := errors.Is(err, client.ErrPermissionDenied) && errors.Is(err, client.ErrOutcomeUnknown) &&
					errors.Is(member.cause, callctx.ErrConnectionLost)
				if inTime := after == time.Minute; inTime && err != nil || !inTime && !ended {
					t.Errorf("%s, revoked after %v: the error is %v, and the member is told %v", method, after, err, member.cause)
				}
			})
		}
	}
}

// lister notes for whom the member lists.
type lister struct {
	backend.Backend
	identities []string
}

func (m *lister) GetLocks(ctx context.Context, by backend.Caller, _ *client.GetLocksRequest) (*client.GetLocksResult, error) {
	m.identities = append(m.identities, by.View.Identity)
	return &client.GetLocksResult{}, nil
}

func (m *lister) GetLockInfo(ctx context.Context, by backend.Caller, _ *client.GetLockInfoRequest) (*client.LockInfo, error) {
	m.identities = append(m.identities, by.View.Identity)
	return &client.LockInfo{}, nil
}

func TestMemberLearnsWhoLists(t *testing.T) {
	member := new(lister)
	remote, err := NewRemote(t.Context(), NewGate(byAddress(access.Limits{}), nil), member, Call{Call: access.Call{From: "ada"}})
	if err != nil {
		t.Fatal(err)
	}
	_, all := remote.GetLocks(t.Context(), &client.GetLocksRequest{})
	_, one := remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a", IncludeWaiters: true})
	if err := errors.Join(all, one); err != nil || !slices.Equal(member.identities, []string{"ada", "ada"}) {
		t.Errorf("the member lists for %q, with the error %v", member.identities, err)
	}
}
