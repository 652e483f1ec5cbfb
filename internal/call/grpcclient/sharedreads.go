package grpcclient

import (
	"context"
	"sync"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// maxSharedReads is how many locks a client reads at a time for overdue calls. A burst makes them all overdue at once.
const maxSharedReads = 16

// sharedReads has the reads under way that other callers may join.
type sharedReads struct {
	turns chan struct{} // has a token for each that is sent

	mu   sync.Mutex
	open map[readKey]*LockRead
}

type readKey struct {
	lock    string
	waiters bool
}

// LockRead is the outcome of a GetLockInfo. Callers may share it, so they must not change it.
type LockRead struct {
	Timing
	Answer  *pb.GetLockInfoResponse
	Failure *failure.Failure

	done chan struct{}
}

// ReadLock makes a GetLockInfo with read. If callctx.Options.Shared allows that, it takes the answer of an
// equal one that is under way. Calls that could not share a stream do not: their credentials may differ.
func (c *Client) ReadLock(ctx context.Context, req *pb.GetLockInfoRequest, read func(*LockRead)) *LockRead {
	own := &LockRead{Answer: new(pb.GetLockInfoResponse)}
	if callctx.OptionsOf(ctx).Shared && req.GetVersion() == 0 && c.MayStream(ctx) {
		key := readKey{req.GetLockId(), req.GetIncludeWaiters()}
		if other := c.reads.join(ctx, key, own); other != nil {
			return other
		}
		defer c.reads.end(key, own)
		select {
		case c.reads.turns <- struct{}{}:
			defer func() { <-c.reads.turns }()
		case <-ctx.Done(): // read sends nothing
		}
	}
	read(own)
	return own
}

// join returns another read that the cluster has answered, or one that says that ctx has ended.
// If it returns nil, own is the read that others join, until end is called.
func (s *sharedReads) join(ctx context.Context, key readKey, own *LockRead) *LockRead {
	for {
		other := s.begin(key, own)
		if other == nil {
			return nil
		}
		select {
		case <-other.done:
			if other.Failure == nil || other.Failure.Final {
				return other
			}
		case <-ctx.Done():
			return &LockRead{Failure: failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed)}
		}
	}
}

func (s *sharedReads) begin(key readKey, own *LockRead) (other *LockRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other = s.open[key]; other != nil {
		return other
	}
	if s.open == nil {
		s.open = map[readKey]*LockRead{}
	}
	own.done, s.open[key] = make(chan struct{}), own
	return nil
}

func (s *sharedReads) end(key readKey, own *LockRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, key)
	close(own.done)
}
