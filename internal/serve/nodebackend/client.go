package nodebackend

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

// BackendOf is for tests. It returns what is behind a client of Member.NewClient. It panics for any other client.
func BackendOf(c client.Client) *Backend { return c.(*localClient).Backend }

// As returns a client that makes all its calls for one caller. Its Close closes the backend.
func (c *Backend) As(by backend.Caller) client.Client { return &localClient{c, by} }

// localClient is the client of the host program. It copies the strings of each request: the log and the
// lock table keep those of a command, and the loop may still have a call that was cancelled.
type localClient struct {
	*Backend
	by backend.Caller
}

func (c *localClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req != nil {
		key := callctx.OptionsOf(ctx).Request.KeyOf(req.LockID, req.ClientID, req.RequestID)
		req = new(*req)
		req.LockID, req.ClientID, req.RequestID, req.Metadata = key.Lock, key.Client, key.Request, owned.Map(req.Metadata)
		if req.Wait {
			defer c.member.reporter.Track(ctx, key.Lock, key.Client, key.Request)()
		}
	}
	return c.Backend.Acquire(ctx, c.by, req)
}

func (c *localClient) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	defer c.Releases().EndCall(c.Releases().BeginCall())
	if req != nil {
		req = new(*req)
		owned.Strings(&req.LockID, &req.ClientID, &req.Reason)
	}
	if own := req; earlyrelease.IsAsked(ctx) {
		return earlyrelease.Run(ctx, c.Releases(), c.Clock(), &client.ReleaseResult{Released: true},
			func(ctx context.Context) (*client.ReleaseResult, error) { return c.Backend.Release(ctx, c.by, own) })
	}
	return c.Backend.Release(ctx, c.by, req)
}

func (c *localClient) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if req != nil {
		req = new(*req)
		owned.Strings(&req.LockID, &req.ClientID)
	}
	return c.Backend.Renew(ctx, req)
}

func (c *localClient) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	if req != nil {
		req = new(*req)
		owned.Strings(&req.LockID, &req.ClientID)
	}
	return c.Backend.EnqueueWaiter(ctx, c.by, req)
}

func (c *localClient) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	if req != nil {
		req = new(*req)
		owned.Strings(&req.LockID, &req.ClientID, &req.RequestID)
	}
	return c.Backend.CancelWait(ctx, c.by, req)
}

func (c *localClient) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if req != nil {
		req = new(*req)
		owned.Strings(&req.LockID)
	}
	return c.Backend.GetLockInfo(ctx, c.by, req)
}

func (c *localClient) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return c.Backend.GetLocks(ctx, c.by, req)
}
