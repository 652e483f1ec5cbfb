package client

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/call/withdrawal"
)

// claim is one request of Hold or of a handle, with a RequestID of its own. It lasts from the
// first Acquire until the caller has the grant. It ends in one of two ways:
//
//   - handOver: the caller gets the grant, and nothing withdraws it from then on.
//   - giveUp: whatever the request may have won is withdrawn.
//
// A client over the network finds the claim in the context, also behind wrappers. It leaves the
// withdrawal to the claim, unless it is closed. Then handOver fails.
// A client in process leaves it the withdrawal of any call that may have won something: see Adopt.
type claim struct {
	client   RaftLockClient
	req      AcquireRequest // each call gets a copy
	unsure   bool           // the answers say that the request may have a wait or a grant
	repeated bool           // by giveUp
	won      *lease         // nil unless an answer had a grant; it may have been given up
	dropped  atomic.Bool    // nobody will get the grant

	mu struct {
		sync.Mutex
		senders []*sender
		adopted []func() // withdrawals of clients in process
		renamed bool     // Adopt has got the request with an extended RequestID
		last    func()   // the withdrawal of the last such call, or nil
		kept    bool     // the grant is being handed over
		over    bool
	}
}

// sender is a client over the network that has got the request of a claim.
type sender struct {
	// call counts as a call of that client. While it lasts, the client withdraws nothing.
	call  trackedCall
	own   func() bool // reports whether the claim must end call; otherwise Close does
	hurry func()      // tells Close that the claim has ended
	risks int         // the calls that are under way, or may have won something
}

func newClaim(c RaftLockClient, req *AcquireRequest) *claim {
	k := &claim{client: c, req: *req}
	k.req.RequestID = rand.Text()
	return k
}

// copyOf is the request for one call. A wrapper may change or keep it.
func copyOf(req *AcquireRequest) *AcquireRequest {
	own := *req
	own.Metadata = maps.Clone(req.Metadata)
	return &own
}

// claimOf returns the claim that a call belongs to, or nil.
func claimOf(ctx context.Context, request string) *claim {
	if k, ok := ctx.Value(withdrawal.ClaimKey{}).(*claim); ok && k.req.RequestID == request {
		return k
	}
	return nil
}

// renamedClaimOf returns the claim whose RequestID a wrapper has extended, or nil. A call for
// another lock, or with a RequestID of another make, may be the wrapper's own.
func renamedClaimOf(ctx context.Context, key withdrawal.Key) *claim {
	if k, ok := ctx.Value(withdrawal.ClaimKey{}).(*claim); ok && k.isRenamedAs(key) {
		return k
	}
	return nil
}

func (k *claim) isRenamedAs(key withdrawal.Key) bool {
	return k.req.LockID == key.Lock && strings.Contains(key.Request, k.req.RequestID)
}

// Decides implements withdrawal.Claim. A wrapper may repeat a renamed request through another
// client, until the claim is given up.
func (k *claim) Decides(key withdrawal.Key) bool {
	return key.Request == k.req.RequestID || k.isRenamedAs(key) && k.dropped.Load()
}

// IsGivenUp implements withdrawal.Claim.
func (k *claim) IsGivenUp() bool { return k.dropped.Load() }

// begin takes note of a call that its client has counted in. It returns nil if the claim has ended.
func (k *claim) begin(call *trackedCall) *sender {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.kept || k.mu.over {
		return nil
	}
	i := slices.IndexFunc(k.mu.senders, func(s *sender) bool { return s.call.client == call.client && s.call.key == call.key })
	if i < 0 {
		i, k.mu.senders = len(k.mu.senders), append(k.mu.senders, k.newSender(call))
	}
	s := k.mu.senders[i]
	s.call.caller = call.caller // earlier credentials may have expired
	s.risks++
	return s
}

// newSender lets a Close end the sender's call if the claim does not end soon: a wrapper may hang.
func (k *claim) newSender(call *trackedCall) *sender {
	c, s := call.client, &sender{call: call.another()}
	patience, hurry := context.WithCancel(context.Background())
	s.hurry = hurry
	s.own = sync.OnceValue(context.AfterFunc(c.life, func() {
		pause(patience, c.clock, closeGrace/2)
		k.mu.Lock()
		last := s.call
		k.mu.Unlock()
		last.end(withdrawal.Failed)
	}))
	return s
}

// end takes the end of a call, and returns its outcome for the client's tracker. s is from begin.
func (k *claim) end(s *sender, mayHaveWon bool) withdrawal.Outcome {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.mu.kept && s == nil: // a wrapper's late copy must not withdraw the caller's grant
		return withdrawal.Granted
	case mayHaveWon:
		return withdrawal.Cancelled
	case s != nil:
		s.risks--
	}
	return withdrawal.Failed
}

// Adopt implements withdrawal.Claim.
//
// A client withdraws a renamed call itself. But the table spares the grant if two clients have asked
// for it. So the claim withdraws the last such call again. A wrapper may make any number of them.
func (k *claim) Adopt(key withdrawal.Key, withdraw func()) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	own := key.Request == k.req.RequestID
	k.mu.renamed = k.mu.renamed || !own && strings.Contains(key.Request, k.req.RequestID)
	switch {
	case !own && !k.isRenamedAs(key), k.mu.over && k.mu.kept:
	case k.mu.over:
		withdraw()
	case own:
		k.mu.adopted = append(k.mu.adopted, withdraw)
	default:
		k.mu.last = withdraw
	}
	return own
}

// wasSeen reports whether the request has reached a client of ours, perhaps through wrappers.
func (k *claim) wasSeen() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.mu.senders)+len(k.mu.adopted) > 0 || k.mu.renamed
}

// keep prepares the handing over. It returns false if a Close withdraws the request.
func (k *claim) keep() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.kept = !slices.ContainsFunc(k.mu.senders, func(s *sender) bool { return !s.own() && s.risks > 0 })
	return k.mu.kept
}

// isOver reports whether the claim has ended, or a Close withdraws its request.
func (k *claim) isOver() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.over || slices.ContainsFunc(k.mu.senders, func(s *sender) bool { return s.call.client.life.Err() != nil && s.risks > 0 })
}

// finish ends the claim, unless it is over.
func (k *claim) finish(outcome withdrawal.Outcome) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.over {
		return
	}
	k.mu.over, k.mu.kept = true, outcome == withdrawal.Granted
	if !k.mu.kept {
		k.dropped.Store(true)
		for _, withdraw := range k.mu.adopted {
			withdraw()
		}
		if k.mu.last != nil {
			k.mu.last()
		}
	}
	for _, s := range k.mu.senders {
		if s.own() {
			s.call.end(outcome)
		} else {
			s.hurry()
		}
	}
}

// giveUp withdraws, in the background, what the request may have won. It first sends a repeat whose
// context has ended. That is how any other client withdraws. And a wrapper that records a history
// learns from it that the grant may end.
func (k *claim) giveUp(ctx context.Context) {
	k.mu.Lock()
	k.mu.kept = false // a handOver may have failed halfway
	k.mu.Unlock()
	k.dropped.Store(true)
	if k.unsure && !k.repeated {
		k.repeated = true
		ended, end := context.WithCancel(ctx)
		end()
		k.req.Attempt = 2 // or more: what matters is that there was another
		_, _ = k.acquire(ended)
	}
	k.finish(withdrawal.Failed)
}

// handOver ends the claims of a set, all or none. It fails if a client was closed, or if accept
// does. The caller must call giveUpClaims then.
func (s leaseSet) handOver(accept func() error) error {
	for _, l := range s {
		if !l.claim.keep() {
			return closedBefore().as(outcomeUnknown).err("Acquire")
		}
	}
	if accept != nil {
		if err := accept(); err != nil {
			return err
		}
	}
	for _, l := range s {
		l.claim.finish(withdrawal.Granted)
		l.claim = nil
	}
	return nil
}

// giveUpClaims withdraws the grants that are not released yet. Close waits for a withdrawal,
// but ends a release. The calls are deferred, so that a wrapper's panic in one does not skip the others.
func (s leaseSet) giveUpClaims() {
	for _, l := range s {
		if l.settled.Load() {
			l.claim.finish(withdrawal.Granted)
		} else {
			defer l.claim.giveUp(l.caller)
		}
	}
}
