package nodebackend

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// Direct makes an attempt for the host program's dialled client; see grpcclient.Local. It has no limits,
// so it must never get a call that is made for somebody else. A held lock is a reply, and no error.
func (c *Backend) Direct(ctx context.Context, req *callstream.Request) (callstream.Reply, error) {
	// The source is Remote, because that client remembers its grants itself, and can go to another member.
	by := backend.Caller{Source: withdrawal.Remote, Asker: req.Asker, Admitted: true}
	var begun time.Time
	if req.Wait || req.Kind == callstream.Renew {
		begun = c.Clock().Now()
	}
	switch req.Kind {
	case callstream.Release:
		result, err := c.Release(ctx, by, &client.ReleaseRequest{LockID: req.LockID, ClientID: req.ClientID, Version: req.Version})
		return callstream.Reply{Kind: callstream.Released, Promoted: result.WaiterPromoted}, err
	case callstream.Withdraw:
		_, err := c.CancelWait(ctx, by, &client.CancelWaitRequest{LockID: req.LockID, ClientID: req.ClientID, RequestID: req.RequestID})
		return callstream.Reply{Kind: callstream.Withdrawn}, err
	case callstream.Renew:
		result, err := c.Renew(ctx, &client.RenewRequest{LockID: req.LockID, ClientID: req.ClientID, Version: req.Version, NewTTL: req.TTL})
		if err != nil {
			return callstream.Reply{}, err
		}
		return backend.Granted(result.Lock, begun, c.Clock().Now()), nil
	}
	var result client.AcquireResult
	ask := backend.AcquireOf(req)
	switch f := c.acquire(ctx, by, &ask, nil, &result); {
	case f == nil:
		return backend.Granted(result.Lock, begun, c.Clock().Now()), nil
	case f.Code == pb.ErrorCode_LOCK_HELD: // the only failure that is frequent
		f.Sent = true
		return callstream.Reply{Kind: callstream.Refused, Refusal: f, Advice: backend.Advice(result.BackoffAdvice)}, nil
	default:
		return callstream.Reply{}, ErrorOf(string(retry.Acquire), f, nil)
	}
}
