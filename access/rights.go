package access

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/call/input"
)

// Func says who makes a call, and what this caller may do. An error refuses the call.
// The audit log gets the text of the error; the caller does not.
//
// It is called concurrently, once for each call, and again when Rights.Changed is
// closed. It should answer at once. ctx has the call's gRPC metadata, and the values
// that the server's interceptors have added.
type Func func(ctx context.Context, call Call) (Rights, error)

// Call is a call over the network that nobody has checked yet.
type Call struct {
	// Method is the full gRPC name, such as "/raftlock.RaftLock/Acquire".
	Method string
	// Lock is the lock that the call names, or "".
	Lock string
	// From is the network address of the caller.
	From string
	// Certificate is the caller's certificate. It is nil unless TLS has verified it.
	Certificate *x509.Certificate
	// User is the name that the host's own login has given to a caller over HTTP: see
	// embed.BehindLogin. Certificate is nil then.
	User string
}

// Name is the name in the caller's certificate: its common name, or else its first URI,
// or else its first DNS name. Without a certificate it is User, which may be "".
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

// Verb is a kind of action.
type Verb string

// The verbs.
const (
	// Look shows a lock with its holder, metadata and waiters, and lists it.
	Look Verb = "look"
	// Lock takes a lock, waits for it, and renews and releases the caller's own grants.
	Lock Verb = "lock"
	// Force takes a lock away from its holder. It includes Look.
	Force Verb = "force"
	// Administer shows and changes the members. It gives no right to any lock.
	Administer Verb = "administer"
)

// Rights are what one caller may do. Whatever they do not allow is refused. The member
// never changes the slices.
type Rights struct {
	// Identity names the caller. It is required, and must be the same at every member.
	// Grants and waits belong to the identity that made them. It has at most 128 bytes,
	// does not contain "::", and does not end with ":".
	Identity string `json:"-"`

	// Look, Lock and Force are patterns of lock names. A pattern must match the whole
	// name. "*" stands for any text, also for "/". No other character is special.
	Look  []string `json:"look"`
	Lock  []string `json:"lock"`
	Force []string `json:"force"`

	Administer bool   `json:"administer"`
	Limits     Limits `json:"limits"`

	// Changed, unless it is nil, is closed when these rights may be out of date. The
	// member then asks again for each call that still waits. Without it, a call keeps its
	// rights until it ends. Never return a channel that is closed already.
	Changed <-chan struct{} `json:"-"`
}

// Limits bound what one identity may use. Zero means no limit. A call over a limit fails
// with client.ErrRateLimit.
type Limits struct {
	// Locks bounds the grants and the waits of the identity together, in the whole cluster.
	Locks int64 `json:"locks"`
	// Waiters bounds its waits in the whole cluster. Calls that share a wait, beyond two for
	// each, count separately against Waiters and Bytes; more fail with client.ErrWaitQueueFull.
	Waiters int64 `json:"waiters"`
	// Bytes bounds the memory of its grants and waits, in the whole cluster. It counts as
	// raftlock.Limits.Bytes does. The call that crosses the limit still succeeds.
	Bytes int64 `json:"bytes"`
	// CallsPerSecond bounds its calls at each member, with a burst of one second.
	// Renewals, releases, cancels and pings each have their own allowance of the same size.
	CallsPerSecond int64 `json:"calls_per_second"`
	// Connections bounds the connections on which it makes calls, at each member. Renewals,
	// releases and cancels may open as many more. It has no effect on a gRPC server of the host's own.
	// A connection counts from its first call until it closes. So a lower limit refuses only new
	// connections, and an identity that is removed keeps those that it has.
	// A Go client uses two connections, so 1 counts as 2.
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

// Validate reports what is wrong with the rights. A member refuses calls with such rights.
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
