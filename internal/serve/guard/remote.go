package guard

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// readsOfAView are the status, the history, two listings of locks, two listings and two counts each of jobs and of groups,
// and up to ten stuck locks.
// NewRemote counts as one call for all of them.
const readsOfAView = 22

// Remote is an ordinary client for a caller that does not use gRPC, such as a browser. The
// gate decides about each of its calls as about the gRPC call of the same name.
type Remote struct {
	gate  *Gate
	locks Client
	who   Call
	first *caller       // as NewRemote has admitted it
	reads *atomic.Int64 // how many reads it has asked for: see readsOfAView
}

// NewRemote returns the client of a caller. who has its address and its certificate.
// The error is that of Admit, for a caller that is not known.
func NewRemote(ctx context.Context, gate *Gate, locks backend.Backend, who Call) (_ Remote, err error) {
	r := Remote{gate: gate, locks: NewClient(locks), who: who, reads: new(atomic.Int64)}
	who.Method = pb.RaftLock_GetStatus_FullMethodName
	defer func() { // net/http would log each panic, and a stranger may be able to repeat it
		if p := recover(); p != nil {
			err = gate.panicked(who, p)
		}
	}()
	ctx, err = gate.Admit(ctx, who)
	if err == nil {
		r.first, err = callerOf(ctx)
	}
	return r, err
}

// panicked writes a panic to the audit log, and returns the error for the caller.
func (g *Gate) panicked(call Call, p any) error {
	c := caller{gate: g, call: call}
	c.refused(fmt.Errorf("panic: %v", p)) // it may come from Authorize, and tell secrets
	return errors.New("panic: the audit log of the member says more")
}

func (r Remote) admit(ctx context.Context, method, lock string) (context.Context, error) {
	r.who.Method, r.who.Lock = method, lock
	if method == pb.RaftLock_GetStatus_FullMethodName || method == pb.RaftLock_GetLocks_FullMethodName || method == pb.Diagnostics_GetHistory_FullMethodName {
		r.who.counted = r.reads.Add(1) <= readsOfAView
	}
	return r.gate.Admit(ctx, r.who)
}

func callAs[Q, R any](ctx context.Context, r Remote, method, lock string, call func(context.Context, Q) (*R, error), req Q) (_ *R, err error) {
	defer func() { // no handler of gRPC or HTTP need be above this goroutine
		if p := recover(); p != nil {
			r.who.Method, r.who.Lock = method, lock
			err = fmt.Errorf("%w: %w", r.gate.panicked(r.who, p), client.ErrOutcomeUnknown)
		}
	}()
	ctx, err = r.admit(ctx, method, lock)
	if err != nil {
		return nil, err
	}
	return call(ctx, req)
}

// Identity is the caller's name in the policy, "" if there is no policy.
func (r Remote) Identity() string { return r.first.identity }

// WhileMaySeeCounts fails unless the caller may see the counts over all locks. Otherwise it is
// WhileAllowed for that permission. It does not count as another call.
func (r Remote) WhileMaySeeCounts(ctx context.Context) (_ context.Context, stop func(), _ error) {
	c := &caller{gate: r.gate, call: r.first.call, identity: r.first.identity, latest: r.first.latest}
	c.call.metrics = true
	if c.identity != "" {
		if err := c.refuse(c.check(c.latest)); err != nil {
			return nil, nil, err
		}
	}
	ctx, stop = WhileAllowed(context.WithValue(ctx, callerKey{}, c))
	return ctx, stop, nil
}

// GetStatus describes the member.
func (r Remote) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return callAs(ctx, r, pb.RaftLock_GetStatus_FullMethodName, "", r.locks.GetStatus, req)
}

// GetLocks lists the locks that the caller may look at.
func (r Remote) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return callAs(ctx, r, pb.RaftLock_GetLocks_FullMethodName, "", r.locks.GetLocks, req)
}

// GetHistory returns the history of the locks that the caller may look at.
func (r Remote) GetHistory(ctx context.Context) (*pb.History, error) {
	read := func(ctx context.Context, _ struct{}) (*pb.History, error) { return r.locks.GetHistory(ctx) }
	return callAs(ctx, r, pb.Diagnostics_GetHistory_FullMethodName, "", read, struct{}{})
}

// GetLockInfo describes a lock.
func (r Remote) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return callAs(ctx, r, pb.RaftLock_GetLockInfo_FullMethodName, req.LockID, r.locks.GetLockInfo, req)
}

// Acquire takes a lock.
func (r Remote) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return callAs(ctx, r, pb.RaftLock_Acquire_FullMethodName, req.LockID,
		func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			return r.locks.Acquire(ctx, 0, req)
		}, req)
}

// Renew prolongs a grant of the caller.
func (r Remote) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return callAs(ctx, r, pb.RaftLock_Renew_FullMethodName, req.LockID, r.locks.Renew, req)
}

// Release ends a grant of the caller, or with Force anybody's.
func (r Remote) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	r.who.Force = req.Force
	return callAs(ctx, r, pb.RaftLock_Release_FullMethodName, req.LockID, r.locks.Release, req)
}

// Close does nothing: the member's client is shared.
func (Remote) Close() error { return nil }
