package guard

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// quota is the part of the identity's limits that the lock table enforces. So they are
// exact, whichever members take the calls.
func (c *caller) quota() command.Quota {
	c.mu.Lock()
	defer c.mu.Unlock()
	limits := c.latest.Limits
	return c.call.proxied.Tighten(command.Quota{Locks: limits.Locks, Waiters: limits.Waiters, Bytes: limits.Bytes})
}

// overQuota says which limit of the identity was reached, and writes that to the audit log.
// It returns other errors as they are. The table tells only the value of the limit.
func (c *caller) overQuota(quota command.Quota, err error) error {
	refused, ok := errors.AsType[*client.ClientError](err)
	if !ok || refused.Code != pb.ErrorCode_RATE_LIMITED || errors.Is(err, callctx.ErrTableFull) {
		return err
	}
	limit, notANumber := strconv.ParseInt(refused.Details["limit"], 10, 64)
	unit := unitOf(quota, limit)
	if notANumber != nil || unit == "" {
		return err
	}
	why := fmt.Errorf("%q has reached its limit of %d %s in the cluster", c.identity, limit, unit)
	c.refused(why)
	return client.NewClientError(refused.Op, fmt.Errorf("%w: %w", refused.Err, why), refused.Code, refused.Details)
}

// unitOf says what a limit of that value counts, or "" if the quota has none. If two limits
// have the value, it names both. Waits count as locks, so it need not name both of these.
func unitOf(quota command.Quota, limit int64) string {
	counted := map[int64]string{quota.Waiters: "waiters", quota.Locks: "locks"}[limit]
	switch {
	case limit != quota.Bytes:
		return counted
	case counted == "":
		return "bytes"
	}
	return counted + " or bytes"
}
