package guard

import (
	"context"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/pb"
)

// checkGroupWrite refuses an acquire that would show the caller as an instance of a group whose
// lock it may not take. A pattern such as "shop:*" matches the locks of the group "shop", too.
func (c *caller) checkGroupWrite(ctx context.Context, req *client.AcquireRequest) error {
	if c.identity == "" || !grouprecord.IsRecord(&client.LockInfo{LockID: req.LockID, Metadata: req.Metadata}) {
		return nil
	}
	group := grouprecord.GroupOf(req.LockID)
	rights, err := c.rights(ctx)
	if err != nil || rights.Allow(access.Lock, group) {
		return err
	}
	return c.refuse(deny(pb.ErrorCode_PERMISSION_DENIED, "%q lacks the permission \"lock\" for the lock %s, so it may not join that group", c.identity, input.Quoted(group)))
}
