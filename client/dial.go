package client

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// Dial returns a client for the cluster at cfg.Endpoints. It loads cfg.TLSFiles, but does not
// connect, so it succeeds even if members are down. The first call connects to all endpoints in
// parallel.
//
// The client sends calls to the leader. While it knows no leader, it uses any reachable member,
// which forwards them. Failed calls are retried according to cfg.RetryPolicy, with the same
// ClientID and RequestID, so a retry never acquires a second grant. Do not let a proxy or
// interceptor retry calls: a duplicate Acquire that arrives after the release takes the lock again
// for one TTL.
//
// After a member's first response, Acquire, Release, Renew and withdrawals share one stream to it;
// see Config.Stream. While a client's first acquire is late, later ones wait for its response or
// for the stream. A client can have about 16 000 calls open at each member. If waiters reach
// that limit at all endpoints, further acquires and reads wait too. Renewals, releases and
// withdrawals never queue behind other calls.
//
// If a call gets no response for 1 s, the client pings the member. If the ping gets no response for
// another second, the client moves its calls to another member, or reconnects to the same address.
// It repeats that every 2 s.
//
// With automatic membership, the client also watches the voters' addresses with one open call, so it
// can follow a rollout while DNS is out of date.
//
// A client is bound to the first cluster that responds. Members of any other cluster reject its
// calls, with an error that names both clusters. To use a new cluster at the same addresses, call
// Dial again; see [ErrClusterReplaced].
//
// Close first waits for the runs of scheduled jobs and of [Once], and for work under a lock whose context
// has ended, by default for up to 20 s. Releases in progress, and work under [Do] or a mutex.Set with a live
// context, get 3 s. A lock that is still in use is left to expire, with a warning. Close then fails the calls in
// flight with [ErrClientClosed], withdraws those that have a RequestID and may have been applied, and
// closes the connections. That takes another three seconds at most.
//
// Once the runs have drained, only work that already has a lock can get more, with a context derived from
// its own. Any other call of Do, Hold, Lead, a mutex or a handle gives a new grant back, and returns
// ErrClientClosed. Any other Acquire that may wait fails with that error at once.
//
// If cfg is invalid, the error wraps [ErrInvalidArgument]. It also wraps a [*ValidationError] for
// each invalid field, or the underlying error for TLS, TLSFiles or DialOptions.
func Dial(cfg Config) (Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	cfg = cfg.withDefaults()
	cfg.Logger = logname.Default(cfg.Logger, "")
	stream := cfg.usesStream()
	cfg.Endpoints = owned.Slice(cfg.Endpoints)
	cfg.DialOptions = slices.Clone(cfg.DialOptions)
	if cfg.TLSFiles != (TLSFiles{}) {
		source, err := certs.Open(cfg.TLS, certs.Files(cfg.TLSFiles), cfg.Logger)
		if err != nil {
			return nil, fmt.Errorf("dial: %w: TLSFiles: %w", ErrInvalidArgument, err)
		}
		cfg.DialOptions = slices.Insert(cfg.DialOptions, 0, grpc.WithTransportCredentials(source.Credentials(nil)))
	}

	c, err := newClusterClient(cfg, stream)
	if err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	return c, nil
}

// hangUpAdvice is "" if DialOptions may have set up the connection in some other way.
func (c *Config) hangUpAdvice() string {
	switch {
	case c.TLS != nil || c.TLSFiles != (TLSFiles{}):
		return failure.AdvicePort
	case len(c.DialOptions) == 0:
		return failure.AdviceWithoutTLS
	}
	return ""
}

// NewRaftLockClient is like [Dial], but returns a [RaftLockClient].
func NewRaftLockClient(config Config) (RaftLockClient, error) { return Dial(config) }

// NewAdminClient is like [Dial], but returns an [AdminClient].
func NewAdminClient(config Config) (AdminClient, error) { return Dial(config) }

// NewAdvancedClient is like [Dial], but returns an [AdvancedClient].
func NewAdvancedClient(config Config) (AdvancedClient, error) { return Dial(config) }
