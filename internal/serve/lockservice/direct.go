package lockservice

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

// Direct returns grpcclient.Local.Call for the host program's own client. Like those of a local
// client, its calls pass no gate, are not counted or slowed down, and go on after Drain.
// So it must never get a call that is made for somebody else.
func (s *Service) Direct() func(context.Context, *callstream.Request) callstream.Reply {
	var locks lockCalls = hostCalls{s.cfg.Backend}
	return func(ctx context.Context, req *callstream.Request) callstream.Reply {
		reply, err := s.runItem(ctx, locks, req)
		if err != nil {
			s.failItem(ctx, &reply, err)
		}
		return reply
	}
}

// hostCalls makes calls without limits. Their source is Remote, because the host's client
// remembers its grants itself, and can go to another member.
type hostCalls struct{ backend.Backend }

func (h hostCalls) Acquire(ctx context.Context, asker uint64, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return h.Backend.Acquire(ctx, backend.Caller{Source: withdrawal.Remote, Asker: asker, Admitted: true}, req)
}

func (h hostCalls) CancelWait(ctx context.Context, asker uint64, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return h.Backend.CancelWait(ctx, backend.Caller{Source: withdrawal.Remote, Asker: asker}, req)
}

func (h hostCalls) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return h.Backend.Release(ctx, backend.Caller{Source: withdrawal.Remote}, req)
}
