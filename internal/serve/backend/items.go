package backend

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/pb"
)

// AcquireOf returns the Acquire that an item of a stream asks for.
func AcquireOf(req *callstream.Request) client.AcquireRequest {
	ask := client.AcquireRequest{
		LockID: req.LockID, ClientID: req.ClientID, TTL: req.TTL, Wait: req.Wait,
		Priority: req.Priority, Metadata: req.Metadata, RequestID: req.RequestID, Attempt: req.Attempt,
		Weight: req.Weight, Limit: req.Limit,
	}
	if ask.Wait {
		ask.WaitTimeout = req.WaitTimeout
	}
	return ask
}

// Granted is the reply with a grant. waitBegun is zero unless the call is a renewal, or may have waited.
func Granted(l *client.Lock, waitBegun, now time.Time) callstream.Reply {
	reply := callstream.Reply{
		Kind: callstream.Granted, Version: l.Version, Floor: l.Floor, Metadata: l.Metadata,
		Remaining: max(0, l.ExpiresAt.Sub(now)),
	}
	if !waitBegun.IsZero() {
		reply.Waited = now.Sub(waitBegun)
	}
	if !l.AcquiredAt.IsZero() {
		reply.AcquiredAt = l.AcquiredAt.UnixMicro()
	}
	return reply
}

// Advice converts advice for a reply. It returns nil for nil.
func Advice(a *client.BackoffAdvice) *pb.BackoffAdvice {
	if a == nil {
		return nil
	}
	return &pb.BackoffAdvice{
		InitialBackoff: durationpb.New(a.InitialBackoff), MaxBackoff: durationpb.New(a.MaxBackoff),
		Multiplier: a.Multiplier, JitterFactor: a.JitterFactor,
	}
}
