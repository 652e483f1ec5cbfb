package nodebackend

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

// BackendOf returns what is behind a client of Member.NewClient. It panics for any other client.
func BackendOf(c client.Client) *Backend { return c.(*localClient).Backend }

// As returns a client that makes all its calls for one caller. Its Close closes the backend.
func (c *Backend) As(by backend.Caller) client.Client { return &localClient{c, by} }

type localClient struct {
	*Backend
	by backend.Caller
}

func (c *localClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req != nil && req.Wait {
		defer c.member.reporter.Track(ctx, req.LockID, req.ClientID, req.RequestID)()
	}
	return c.Backend.Acquire(ctx, c.by, req)
}

func (c *localClient) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	c.Releases().Expect(req, nil)
	defer c.Releases().Done(req)
	return c.Backend.Release(ctx, c.by, req)
}

func (c *localClient) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	return c.Backend.EnqueueWaiter(ctx, c.by, req)
}

func (c *localClient) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return c.Backend.CancelWait(ctx, c.by, req)
}

func (c *localClient) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return c.Backend.GetLockInfo(ctx, c.by, req)
}

func (c *localClient) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return c.Backend.GetLocks(ctx, c.by, req)
}
