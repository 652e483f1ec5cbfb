package access

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/call/input"
)

// A Func identifies the caller of a call, and returns its permissions. If it returns an error, the
// call is rejected. The error's text is written to the audit log, but not sent to the caller.
//
// It is called once per call, and again when Rights.Changed is closed. It must be safe for
// concurrent use, and should not block. ctx carries the call's gRPC metadata, and any values that
// the server's interceptors have added.
//
// It sees every remote call. Unary gRPC interceptors do not if you set Stream to client.StreamOn.
// A proxy that checks method names must treat /raftlock.Calls/Open like Acquire, Release and Renew,
// or refuse it.
type Func func(ctx context.Context, call Call) (Rights, error)

// Call describes a remote call that is about to be authorized.
type Call struct {
	// Method is the full gRPC name, such as "/raftlock.RaftLock/Acquire".
	Method string
	// Lock is the name of the lock that the call refers to, or "" if there is none.
	Lock string
	// From is the network address of the caller.
	From string
	// Certificate is the caller's certificate. It is nil unless TLS has verified it.
	Certificate *x509.Certificate
	// User is the name of an HTTP caller that your own login has authenticated; see
	// embed.BehindLogin. If it is set, Certificate is nil.
	User string
}

// Name returns the name in the caller's certificate: its common name, or else its first URI, or
// else its first DNS name. Without a certificate it returns User, which may be "".
func (c Call) Name() string {
	switch cert := c.Certificate; {
	case cert == nil:
		return c.User
	case cert.Subject.CommonName != "":
		return cert.Subject.CommonName
	case len(cert.URIs) > 0:
		return cert.URIs[0].String()
	case len(cert.DNSNames) > 0:
		return cert.DNSNames[0]
	}
	return ""
}

// A Verb is a kind of action that [Rights] can permit.
type Verb string

// The actions that a caller can be permitted.
const (
	// Look permits listing a lock, and reading its holder, metadata and waiters.
	Look Verb = "look"
	// Lock permits acquiring and waiting for a lock, and renewing and releasing the caller's own
	// grants.
	Lock Verb = "lock"
	// Force permits releasing another holder's lock. It implies Look.
	Force Verb = "force"
	// Administer permits listing and changing the members. It grants no access to locks.
	Administer Verb = "administer"
)

// Rights are the permissions and limits of one caller. Anything that they do not allow is denied.
// The member never modifies the slices.
type Rights struct {
	// Identity names the caller. It is required, and must be the same at every member. Grants and
	// waits belong to the identity that made them. It must be at most 128 bytes long, and must not
	// contain "::" or end with ":".
	Identity string `json:"-"`

	// Look, Lock and Force list the locks for which the caller has the [Verb] of that name. Each
	// pattern must match the whole lock name. "*" matches any text, including "/". No other
	// character is special.
	Look  []string `json:"look"`
	Lock  []string `json:"lock"`
	Force []string `json:"force"`

	Administer bool   `json:"administer"`
	Limits     Limits `json:"limits"`

	// Changed, if not nil, is closed when these rights may be out of date. The member then
	// authorizes each waiting call again. If it is nil, a call keeps its rights until it returns.
	// Never return a channel that is already closed.
	Changed <-chan struct{} `json:"-"`
}

// Limits restricts the resources of one identity. Zero means no limit. A call over a limit fails
// with client.ErrRateLimit.
type Limits struct {
	// Locks limits the identity's combined number of grants and waiters across the cluster.
	Locks int64 `json:"locks"`
	// Waiters limits the identity's number of waiters across the cluster. Calls of one caller for
	// one lock, such as retries, share a waiter. Beyond the first two of each waiter, such calls
	// are counted separately against Waiters and Bytes, and fail with client.ErrWaitQueueFull above
	// either limit.
	Waiters int64 `json:"waiters"`
	// Bytes limits the memory of the identity's grants and waiters across the cluster, estimated as
	// for raftlock.Limits.Bytes. The call that crosses the limit still succeeds.
	Bytes int64 `json:"bytes"`
	// CallsPerSecond limits the identity's call rate at each member, with a burst of one second's
	// worth. Renewals, releases, cancels and pings each have their own allowance of the same size.
	CallsPerSecond int64 `json:"calls_per_second"`
	// Connections limits the identity's connections to each member. The same number again is
	// allowed for renewals, releases and cancels. A Go client uses two connections, so 1 is treated
	// as 2. The limit has no effect on your own gRPC server.
	//
	// A connection counts from its first call until it closes. Lowering the limit or removing the
	// identity does not close existing connections.
	Connections int64 `json:"connections"`
}

// Allow reports whether the rights allow a verb for a lock. Administer ignores the lock.
func (r *Rights) Allow(verb Verb, lock string) bool {
	switch verb {
	case Look:
		return matchAny(r.Look, lock) || matchAny(r.Force, lock)
	case Lock:
		return matchAny(r.Lock, lock)
	case Force:
		return matchAny(r.Force, lock)
	}
	return verb == Administer && r.Administer
}

const maxIdentity = 128

// Validate returns an error if the rights are invalid. A member rejects calls that have invalid
// rights.
func (r *Rights) Validate() error {
	l := r.Limits
	switch {
	case len(r.Identity) > maxIdentity || input.ID("identity", r.Identity) != nil:
		return fmt.Errorf("identity %s must be 1 to %d bytes of UTF-8 without control characters", input.Quoted(r.Identity), maxIdentity)
	case strings.Contains(r.Identity, "::") || strings.HasSuffix(r.Identity, ":"):
		return fmt.Errorf(`identity %q must not contain "::" or end with ":"`, r.Identity)
	case min(l.Locks, l.Waiters, l.Bytes, l.CallsPerSecond, l.Connections) < 0:
		return fmt.Errorf("identity %q has a negative limit: write 0 for no limit", r.Identity)
	}
	return nil
}

func matchAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return match(pattern, name) })
}

// match takes the first place that fits for each part between two stars. That leaves
// the most text for the parts after it.
func match(pattern, name string) bool {
	part, pattern, star := strings.Cut(pattern, "*")
	if !star {
		return name == part
	}
	name, ok := strings.CutPrefix(name, part)
	for ok {
		if part, pattern, star = strings.Cut(pattern, "*"); !star {
			return strings.HasSuffix(name, part)
		}
		_, name, ok = strings.Cut(name, part)
	}
	return false
}
