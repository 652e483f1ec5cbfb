package lockservice

import (
	"context"
	"hash/maphash"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// How many refusals a caller gets at once in a second.
const (
	promptDenials  = 100  // by the gate
	promptRefusals = 1000 // by the lock table
	// Each call that succeeds earns this many more refusals by the lock table.
	refusalsPerSuccess = 10
)

// brake slows down a caller whose calls are refused again and again. It delays the replies
// until the second is over. A call keeps its tag meanwhile, so a stream runs out of tags.
type brake struct {
	all  *atomic.Int64 // the successes of all streams and unary calls
	seed maphash.Seed

	mu struct {
		sync.Mutex
		since time.Time // the start of the second
		// What this caller has had in that second.
		successes, denials, refusals int64
		allBefore                    int64 // the value of all at its start

		lost [64]uint64 // hashes of refusedGrant
	}
}

// served counts a unary acquire, release or renewal, if it has succeeded.
func (s *Service) served(ctx context.Context, err error) {
	if err != nil {
		return
	}
	if b := s.unary.find(ctx, s.clock.Now()); b != nil {
		b.succeeded()
	} else {
		s.successes.Add(1)
	}
}

// settleGrant is settle for a unary renewal or release. It delays a repeated refusal, as a stream would.
func (s *Service) settleGrant(ctx context.Context, req grantRequest, begun time.Time, err error) (*pb.ErrorDetail, error) {
	s.served(ctx, err)
	refused, err := settle(err)
	if refused == nil {
		return nil, err
	}
	now := s.clock.Now()
	b := s.unary.of(unaryCallerOf(ctx), now, &s.successes)
	if b.repeats(refusedGrant{req.GetLockId(), req.GetClientId(), req.GetVersion(), refused.GetCode()}) {
		var within time.Duration
		if left, ok := s.clock.Left(ctx); ok {
			within = max(left+now.Sub(begun), 1)
		}
		s.delay(ctx, within, begun, b.refused(now))
	}
	return refused, nil
}

// grantRequest is a renewal or a release.
type grantRequest interface {
	GetLockId() string
	GetClientId() string
	GetVersion() int64
}

// unaryCaller is a connection, and who calls on it. A proxy may have one connection for many identities.
type unaryCaller struct {
	name, address string
	socket        *net.UnixAddr // all have the same address, but each connection has its own pointer
}

func unaryCallerOf(ctx context.Context) unaryCaller {
	c := unaryCaller{name: guard.NameOf(ctx)}
	if from, ok := peer.FromContext(ctx); ok && from.Addr != nil {
		c.address = from.Addr.String()
		c.socket, _ = from.Addr.(*net.UnixAddr)
	}
	return c
}

// brakes has a brake for the unary calls of each caller. On a server of the host, the end of
// a connection is not known. So it forgets all of them after a second.
type brakes struct {
	mu       sync.Mutex
	since    time.Time
	byCaller map[unaryCaller]*brake
}

func (s *brakes) of(caller unaryCaller, now time.Time, all *atomic.Int64) *brake {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.since) >= time.Second {
		s.since, s.byCaller = now, map[unaryCaller]*brake{}
	}
	if s.byCaller[caller] == nil {
		s.byCaller[caller] = &brake{all: all, seed: maphash.MakeSeed()}
	}
	return s.byCaller[caller]
}

// find returns the brake of a call's caller, or nil if it has none in this second.
func (s *brakes) find(ctx context.Context, now time.Time) *brake {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.since) >= time.Second {
		return nil
	}
	return s.byCaller[unaryCallerOf(ctx)]
}

func (b *brake) succeeded() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all.Add(1)
	b.mu.successes++
}

// denied counts a call that the gate has refused, and returns the delay of its reply.
func (b *brake) denied(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := b.leftOfSecond(now)
	if b.mu.denials++; b.mu.denials <= promptDenials {
		return 0
	}
	return left
}

// refusedGrant is a refusal of a renewal or release. The client and the code are part of it:
// a refusal of another client, or of a TTL, does not tell the holder of a loss.
type refusedGrant struct {
	lock, client string
	token        int64
	code         pb.ErrorCode
}

// repeats notes a refusal, and reports whether the stream has had it before. It may forget
// one. The first refusal tells a holder to stop, so it must not be delayed.
func (b *brake) repeats(r refusedGrant) bool {
	hash := maphash.Comparable(b.seed, r)
	b.mu.Lock()
	defer b.mu.Unlock()
	slot := &b.mu.lost[hash%uint64(len(b.mu.lost))]
	known := *slot == hash
	*slot = hash
	return known
}

// refused counts a call that the lock table has refused, and returns the delay of its reply.
// There is none unless another remote caller has had a success in this second.
func (b *brake) refused(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := b.leftOfSecond(now)
	alone := b.all.Load()-b.mu.allBefore == b.mu.successes
	if b.mu.refusals++; alone || b.mu.refusals <= promptRefusals+refusalsPerSuccess*b.mu.successes {
		return 0
	}
	return left
}

// leftOfSecond begins a new second if the last one is over. b.mu is held.
func (b *brake) leftOfSecond(now time.Time) time.Duration {
	if now.Sub(b.mu.since) >= time.Second {
		b.mu.since, b.mu.allBefore = now, b.all.Load()
		b.mu.successes, b.mu.denials, b.mu.refusals = 0, 0, 0
	}
	return time.Second - now.Sub(b.mu.since)
}
