package client

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/logname"
)

// Dial returns a client of the cluster whose members listen at cfg.Endpoints. It
// only reads cfg.TLSFiles. The first call connects, to all endpoints at once, so members
// that are down when a program starts do not keep it from starting.
//
// The client sends calls to the leader as soon as an answer has named it, and to
// any other member that it can reach before that and in between: members pass
// calls on. What fails on the way is repeated as cfg.RetryPolicy says, under one
// ClientID and RequestID, so that a repeat never takes a second grant. Renewals, releases and
// withdrawals do not queue behind other calls. Once a member has answered, Acquire,
// Release, Renew and withdrawals share one stream to it: see Config.Stream. A client has about 16 000 calls
// open at a member. If waits take these places at all of its endpoints, further acquires and
// reads wait too.
//
// The client pings its member after a call has been unanswered for 1 s. If the ping gets no answer
// for another second, it moves its calls to another member, or to a new connection to the same
// address. It tries that again every 2 s.
//
// If the cluster uses Join, the client also keeps one call open that tells it the voters' addresses.
// So it follows a rollout while DNS is out of date.
//
// Let no proxy or interceptor repeat calls. A copy of an Acquire that arrives after the
// release takes the lock again, for one TTL.
//
// The first cluster that answers is the one that the client stays with: a member
// of another one refuses its calls, and the error names both. To work with a new
// cluster at the old addresses, call Dial again: see ErrClusterReplaced.
//
// Close ends the calls that are under way, with ErrClientClosed, withdraws those
// that may have been applied and carry a RequestID, closes the connections and
// returns within about three seconds.
//
// Errors: ErrInvalidArgument, around a *ValidationError for every field that is
// out of bounds, or around what is wrong with TLS, TLSFiles or DialOptions.
func Dial(cfg Config) (Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	cfg = cfg.withDefaults()
	cfg.Logger = logname.Default(cfg.Logger, "")
	stream := cfg.usesStream()
	cfg.Endpoints = slices.Clone(cfg.Endpoints)
	cfg.DialOptions = slices.Clone(cfg.DialOptions)
	if cfg.TLSFiles != (TLSFiles{}) {
		source, err := certs.Open(cfg.TLS, certs.Files(cfg.TLSFiles), cfg.Logger)
		if err != nil {
			return nil, fmt.Errorf("dial: %w: TLSFiles: %w", ErrInvalidArgument, err)
		}
		cfg.DialOptions = slices.Insert(cfg.DialOptions, 0, grpc.WithTransportCredentials(source.Credentials(nil)))
	}

	c, err := newRemote(cfg, stream)
	if err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	return c, nil
}

// NewRaftLockClient is Dial for a program that takes locks.
func NewRaftLockClient(config Config) (RaftLockClient, error) { return Dial(config) }

// NewAdminClient is Dial for a program that looks at members.
func NewAdminClient(config Config) (AdminClient, error) { return Dial(config) }

// NewAdvancedClient is Dial for a program that handles queues by hand.
func NewAdvancedClient(config Config) (AdvancedClient, error) { return Dial(config) }
