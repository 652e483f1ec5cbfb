package client

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
)

// leaderRenewals is how often a leader renews in each TTL. With three, a TTL of 10 s would not always
// outlast the takeover of a pair.
const leaderRenewals = 5

// leadTerms gives a leader the defaults in which it differs from Hold: its cluster's TTL for leaders, and a
// ClientID that ends with its process. A job has none, and its methods then do nothing.
//
// A wrapper may hide the terms, and a client over the network learns the TTL only from its first answer. So each
// call also asks the client that it reaches, and starts over if that knows better.
type leadTerms struct {
	client  RaftLockClient
	ownTTL  bool // the user has given WithTTL
	ownID   bool // likewise WithClientID
	applied callctx.LeaderTerms

	heard atomic.Pointer[callctx.LeaderTerms]
}

func newLeadTerms(c RaftLockClient, opts []HoldOption) *leadTerms {
	var given holdOptions
	for _, opt := range opts {
		opt(&given)
	}
	t := &leadTerms{client: c, ownTTL: given.ttl != 0, ownID: given.req.ClientID != ""}
	t.applied = t.relevant(clientenv.LeaderTerms(c))
	t.heard.Store(new(t.applied))
	return t
}

// relevant leaves out what the user has set.
func (t *leadTerms) relevant(terms callctx.LeaderTerms) callctx.LeaderTerms {
	terms.TTL = cmp.Or(terms.TTL, callctx.DefaultLeaderTTL)
	if t.ownTTL {
		terms.TTL = 0
	}
	if t.ownID {
		terms.Life = ""
	}
	return terms
}

// apply gives o the terms that were heard last. It returns the context and the marker of the next
// call, which is cancelled before it is sent if it reaches a client with other terms.
func (t *leadTerms) apply(ctx context.Context, o *holdOptions) (_ context.Context, _ *callctx.Leader, cancel func()) {
	if t == nil {
		return ctx, nil, func() {}
	}
	terms, followsChange := *t.heard.Load(), t.haveChanged()
	if terms.TTL != 0 {
		o.ttl, o.req.TTL = terms.TTL, terms.TTL
	}
	if terms.Life != "" && !strings.Contains(o.req.ClientID, terms.Life) {
		o.req.ClientID = clientenv.MortalID(t.client, NewClientID(""), terms.Life) // each call of Lead has its own
	}
	t.applied = terms
	ctx, cancel = context.WithCancel(ctx)
	return ctx, &callctx.Leader{HasDefaultTTL: !t.ownTTL, OnTerms: func(told callctx.LeaderTerms) {
		// A wrapper may take turns among clients. So a call that follows a change goes on in any case.
		if told = t.relevant(told); told != terms && !followsChange {
			t.heard.Store(&told)
			cancel()
		}
	}}, cancel
}

// haveChanged reports whether the last call was cancelled for other terms.
func (t *leadTerms) haveChanged() bool { return t != nil && *t.heard.Load() != t.applied }

// asLeader sets how a new grant is renewed, unless leader is nil. An instance of a group only asks for the terms.
func (l *holder) asLeader(leader *callctx.Leader, o offer) offer {
	if leader == nil || input.IsGroupLock(l.lockID) {
		return o
	}
	l.mu.state.Renewals = leaderRenewals
	if leader.HasDefaultTTL && l.host != nil {
		o.ttl = cmp.Or(l.host.LeaderTerms().TTL, o.ttl)
	}
	return o
}
