package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// Client makes admitted calls in the name of their callers. Each method needs the context
// that Admit returned for that method and that lock. Only the error tells of a refusal:
// do not pass the Error field of a result on.
//
// It does not embed the backend, so that nobody can reach a method that it does not guard.
type Client struct{ locks backend.Backend }

// NewClient guards the backend of a member.
func NewClient(locks backend.Backend) Client { return Client{locks} }

// remote is the caller of a call from the network.
func remote(asker uint64) backend.Caller {
	return backend.Caller{Source: withdrawal.Remote, Asker: asker}
}

// unnamed is remote for a caller without an identity. It may be an instance that passes on the
// limits of its own caller.
func (c *caller) unnamed(asker uint64) backend.Caller {
	by := remote(asker)
	by.Quota = c.call.proxied.Quota
	if v := c.call.proxied.Viewer; v != nil {
		origin := &caller{identity: v.Identity}
		if by.View = origin.view(&access.Rights{Look: v.Look}); !by.View.Shows(c.call.Lock) {
			by.View.Client = origin.owns
		}
	}
	return by
}

// view is what a listing shows to the caller.
func (c *caller) view(rights *access.Rights) backend.View {
	view := backend.View{Identity: c.identity, Owner: c.displayOwner, Patterns: slices.Concat(rights.Look, rights.Force)}
	if !seesAll(rights) {
		view.Lock = func(id string) bool { return rights.Allow(access.Look, id) }
	}
	return view
}

// as makes a call with a ClientID of the caller. It passes the table's name for it.
func as[R any](ctx context.Context, lock, clientID string, call func(c *caller, owner string) (*R, error)) (*R, error) {
	c, err := callerOf(ctx)
	if err != nil {
		return nil, err
	}
	if c.identity == "" {
		return call(c, clientID)
	}
	owner, err := c.storedOwner(clientID)
	if err != nil {
		return nil, err
	}
	quota := c.quota() // the rights may change during the call
	result, err := call(c, owner)
	if err == nil {
		return result, nil
	}
	if lost, ok := errors.AsType[*revoked](err); ok {
		return nil, lost.refusal
	}
	rights, _ := c.rights(ctx) // nil hides more; the caller must still learn what happened
	return result, c.overQuota(quota, c.refusedAs(rights, lock, err))
}

// revoked ends a call whose caller has lost the permission.
type revoked struct{ refusal error }

func (r *revoked) Error() string { return r.refusal.Error() }

// Unwrap makes the member treat the call like one whose connection was lost.
func (r *revoked) Unwrap() error { return callctx.ErrConnectionLost }

// withOutcomeOf is the refusal that has ended a call with err. It does not claim that nothing
// was proposed if the call may be in the log.
func withOutcomeOf(err, denied error) error {
	refused, ok := errors.AsType[*client.ClientError](denied)
	if !ok || !errors.Is(err, client.ErrOutcomeUnknown) {
		return denied
	}
	why := fmt.Errorf("%w: %w", refused.Err, client.ErrOutcomeUnknown)
	return client.NewClientError(refused.Op, why, refused.Code, failure.OutcomeUnknown.Details())
}

// watchAfter is when take begins to watch the permission. Most calls are over by then, and
// need no goroutine for that.
const watchAfter = 10 * time.Millisecond

// take makes a call that may win a lock. It may wait in a queue, or for a leader. If the caller
// loses the permission meanwhile, the call ends as if the connection was lost.
func take[Q, R any](ctx context.Context, c *caller, call func(context.Context, backend.Caller, Q) (*R, error), by backend.Caller, req Q) (*R, error) {
	by.Quota = c.quota()
	ctx, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	var watching sync.WaitGroup
	watching.Add(1)
	watch := time.AfterFunc(watchAfter, func() {
		defer watching.Done()
		c.watch(ctx, func(refusal error) { lose(&revoked{refusal}) })
	})
	result, err := call(ctx, by, req)
	if !watch.Stop() {
		lose(nil)
		watching.Wait()
	}
	if lost, ok := errors.AsType[*revoked](context.Cause(ctx)); ok && err != nil {
		return nil, &revoked{withOutcomeOf(err, lost.refusal)}
	}
	return result, err
}

// Acquire takes a lock. If the caller loses the permission while it waits, the wait is gone
// after 2 s, and so is a grant that it won meanwhile.
func (g Client) Acquire(ctx context.Context, asker uint64, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if c, err := callerOf(ctx); err == nil {
		if err := c.checkJobWrite(ctx, req); err != nil {
			return nil, err
		}
		if err := c.checkGroupWrite(ctx, req); err != nil {
			return nil, err
		}
		req = c.withTrueCaller(ctx, req)
	}
	return as(ctx, req.LockID, req.ClientID, func(c *caller, owner string) (*client.AcquireResult, error) {
		if c.identity == "" {
			return g.locks.Acquire(ctx, c.unnamed(asker), req)
		}
		own := *req
		own.ClientID = owner
		result, err := take(ctx, c, g.locks.Acquire, remote(asker), &own)
		if result != nil {
			setOwner(result.Lock, req.ClientID)
		}
		return result, err
	})
}

// Release ends a grant of the caller, or with Force anybody's.
func (g Client) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	own := *req
	if !req.Force {
		return as(ctx, req.LockID, req.ClientID, func(_ *caller, owner string) (*client.ReleaseResult, error) {
			own.ClientID = owner
			return g.locks.Release(ctx, remote(0), &own)
		})
	}
	c, err := callerOf(ctx)
	if err != nil {
		return nil, err
	}
	if c.identity != "" {
		own.ClientID = c.resolve(req.ClientID)
	}
	done, err := Audit(ctx, "force", "holder", own.ClientID, "token", req.Version, "reason", req.Reason)
	if err != nil {
		return nil, err
	}
	by := backend.Caller{Source: withdrawal.Remote, Name: cmp.Or(short(c.name()), "a client"), Address: cmp.Or(c.origin(), "the network")}
	var result *client.ReleaseResult
	err = RunWhileAllowed(ctx, func(ctx context.Context) (err error) {
		result, err = g.locks.Release(ctx, by, &own)
		return err
	})
	done(err)
	return result, err
}

// Renew prolongs a grant of the caller.
func (g Client) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return as(ctx, req.LockID, req.ClientID, func(_ *caller, owner string) (*client.RenewResult, error) {
		own := *req
		own.ClientID = owner
		result, err := g.locks.Renew(ctx, &own)
		if result != nil {
			setOwner(result.Lock, req.ClientID)
		}
		return result, err
	})
}

// EnqueueWaiter joins a queue.
func (g Client) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	return as(ctx, req.LockID, req.ClientID, func(c *caller, owner string) (*client.EnqueueResult, error) {
		own := *req
		own.ClientID = owner
		if c.identity == "" {
			return g.locks.EnqueueWaiter(ctx, c.unnamed(0), &own)
		}
		return take(ctx, c, g.locks.EnqueueWaiter, remote(0), &own)
	})
}

// CancelWait ends a wait of the caller.
func (g Client) CancelWait(ctx context.Context, asker uint64, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return as(ctx, req.LockID, req.ClientID, func(_ *caller, owner string) (*client.CancelWaitResult, error) {
		own := *req
		own.ClientID = owner
		return g.locks.CancelWait(ctx, remote(asker), &own)
	})
}

// filtered makes a read, and filters its result by the rights that the caller has after it.
func filtered[R any](ctx context.Context, read func() (*R, error), filter func(*caller, *access.Rights, *R) *R) (*R, error) {
	c, err := callerOf(ctx)
	if err != nil {
		return nil, err
	}
	result, err := read()
	if c.identity == "" {
		return result, err
	}
	rights, refused := c.rights(ctx)
	switch {
	case refused != nil:
		return nil, refused
	case result == nil:
		return nil, err
	}
	return filter(c, rights, result), err
}

// GetLockInfo describes a lock. Its lists have a limit, so the member skips those whom the
// caller may not see. A permission to look that comes during such a read is too late for it.
func (g Client) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	by, describe := remote(0), (*caller).describe
	if c, err := callerOf(ctx); err == nil && c.identity == "" {
		by = c.unnamed(0)
	} else if err == nil && req.IncludeWaiters {
		by.View.Identity, by.View.Patterns = c.identity, []string{"*"}
		if !c.mayLook(req.LockID) {
			by.View.Client, by.View.Patterns = c.owns, nil
			describe = func(c *caller, _ *access.Rights, info *client.LockInfo) *client.LockInfo {
				return c.describe(&access.Rights{}, info)
			}
		}
	}
	return filtered(ctx, func() (*client.LockInfo, error) { return g.locks.GetLockInfo(ctx, by, req) }, describe)
}

// GetBackoffAdvice says how to pace attempts.
func (g Client) GetBackoffAdvice(ctx context.Context, req *client.BackoffAdviceRequest) (*client.BackoffAdvice, error) {
	return filtered(ctx, func() (*client.BackoffAdvice, error) { return g.locks.GetBackoffAdvice(ctx, req) },
		func(_ *caller, _ *access.Rights, advice *client.BackoffAdvice) *client.BackoffAdvice { return advice })
}

// GetStatus describes the member.
func (g Client) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return filtered(ctx, func() (*client.ClusterStatus, error) { return g.locks.GetStatus(ctx, req) },
		func(_ *caller, rights *access.Rights, all *client.ClusterStatus) *client.ClusterStatus {
			return visibleStatus(rights, all)
		})
}

// Health filters the health of the member.
func Health(ctx context.Context, all *client.HealthStatus) (*client.HealthStatus, error) {
	return filtered(ctx, func() (*client.HealthStatus, error) { return all, nil },
		func(_ *caller, rights *access.Rights, all *client.HealthStatus) *client.HealthStatus {
			return visibleHealth(rights, all)
		})
}

// GetLocks lists the locks that the caller may look at. The member's scan skips all others,
// so that counts, offsets and pages tell nothing about them.
func (g Client) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	c, err := callerOf(ctx)
	if err != nil {
		return nil, err
	}
	if c.identity == "" {
		return g.locks.GetLocks(ctx, c.unnamed(0), req)
	}
	for {
		rights, err := c.rights(ctx)
		if err != nil {
			return nil, err
		}
		result, err := g.list(ctx, c, rights, req)
		if !chans.IsClosed(rights.Changed) || ctx.Err() != nil {
			return result, err
		}
		anew := *req // a watcher gets all that it may see now, instead of the changes
		anew.After, anew.Wait = 0, 0
		req = &anew
	}
}

// list makes one listing. It ends early when the rights change.
func (g Client) list(ctx context.Context, c *caller, rights *access.Rights, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	view := c.view(rights)
	ctx, cancel := chans.Until(ctx, rights.Changed)
	defer cancel()
	result, err := g.locks.GetLocks(ctx, backend.Caller{Source: withdrawal.Remote, View: view}, req)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(result.Locks, func(info *client.LockInfo) bool { return !view.Shows(info.LockID) }) {
		return nil, refusal(pb.ErrorCode_INTERNAL_ERROR, errors.New("the listing was not filtered"))
	}
	for i, info := range result.Locks {
		result.Locks[i] = c.describe(rights, info)
	}
	result.Scope = scopeOf(rights)
	return result, nil
}
