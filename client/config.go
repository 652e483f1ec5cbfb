package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/call/grpcclient"
)

// What a Config means where it is silent.
const (
	defaultDialTimeout      = 5 * time.Second
	defaultRequestTimeout   = 30 * time.Second
	defaultKeepAliveTime    = 30 * time.Second
	defaultKeepAliveTimeout = 5 * time.Second
	defaultMaxMessageSize   = 16 << 20
)

// Config configures a remote client. Only Endpoints is required. A zero duration or size selects
// the default; see [DefaultClientConfig].
type Config struct {
	// Endpoints lists one or more member addresses as host:port, in any order. A name that resolves
	// to several addresses counts as several endpoints. Connections respect HTTPS_PROXY and
	// NO_PROXY.
	//
	// With automatic membership, pass a DNS name that lists the instances, or their addresses, and the
	// client discovers new voters. With fixed members, list all of them: any member can point the client
	// to the leader, but the client asks only those that are listed.
	Endpoints []string

	// DialTimeout limits one attempt to connect to one endpoint, including the DNS lookup. The
	// default is 5 s. Note that an unresponsive first name server alone takes 5 s. A short timeout
	// fails on a slow network, and a long one lets a dead member delay the first call.
	DialTimeout time.Duration

	// RequestTimeout limits a call, including its retries, but not the time that an Acquire waits
	// in the queue. The default is 30 s. An earlier context deadline takes precedence.
	RequestTimeout time.Duration

	// KeepAlive controls pings on idle connections. The zero value selects the defaults. If any
	// field is set, the others are not filled in.
	KeepAlive KeepAliveConfig

	// RetryPolicy controls how failed calls are retried. The zero value selects DefaultRetryPolicy.
	// If any field is set, the others are not filled in, so a MaxRetries of 0 then disables
	// retries.
	RetryPolicy RetryPolicy

	// EnableMetrics turns on the counters that GetMetrics returns. It is false in a zero Config,
	// and true in DefaultClientConfig.
	EnableMetrics bool

	// MaxMessageSize is the maximum size of a sent or received message, in bytes. The default is
	// 16 MiB. With less than 4 MiB, a long list of locks may not fit.
	MaxMessageSize int

	// TLS secures the connections. If neither TLS nor TLSFiles is set, anyone on the network path
	// can read and take over any lock.
	TLS *tls.Config

	// DialOptions are appended to the gRPC options of each connection, for example to add
	// credentials, interceptors or a custom dialer. An interceptor must pass on its context, or one
	// derived from it. Otherwise a call that fails after it was sent is mistaken for one that was
	// never sent.
	DialOptions []grpc.DialOption

	// Logger receives problems that no call returns: outages while Lead or Hold waits, lost locks,
	// and failures of jobs and groups. It also reports whose lock Lead or a job waits for, and TLSFiles
	// that were renewed, are invalid, or expire soon. Each record has the attribute "process", with
	// the host name. If Logger is nil, warnings and errors go to [slog.Default].
	Logger *slog.Logger

	// TLSFiles secures the connections with certificate files, which are reloaded when they change.
	// They override the certificates in TLS, which may be nil.
	TLSFiles TLSFiles

	// NoLookup passes Endpoints to the dialer without resolving them. Set it if a dialer in
	// DialOptions resolves names itself.
	NoLookup bool

	// Stream controls whether Acquire, Release and Renew share one gRPC stream, which is much
	// faster than unary calls. By default they do, unless DialOptions is set. In that case, choose
	// StreamOn if no unary interceptor needs to see these calls. A call whose context has outgoing
	// gRPC metadata is always unary. After a unary release, Do waits for one more round of replication.
	//
	// Many simultaneous waiters can take longer to queue with unary calls. If the member has gRPC
	// interceptors, the client cannot see that a call is queued, and counts it against its
	// concurrency limit for 100 ms. Behind a proxy that buffers headers, that time is 1 s.
	Stream StreamMode
}

// DefaultClientConfig returns the default configuration, which has no endpoints. The caller may
// modify it.
func DefaultClientConfig() Config {
	return Config{
		DialTimeout:    defaultDialTimeout,
		RequestTimeout: defaultRequestTimeout,
		KeepAlive: KeepAliveConfig{
			Time:                defaultKeepAliveTime,
			Timeout:             defaultKeepAliveTimeout,
			PermitWithoutStream: true,
		},
		RetryPolicy:    DefaultRetryPolicy(),
		EnableMetrics:  true,
		MaxMessageSize: defaultMaxMessageSize,
	}
}

// KeepAliveConfig controls how a client detects that an idle connection is dead.
type KeepAliveConfig struct {
	// Time is how long a connection may be idle before the client sends a ping. The default is
	// 30 s, and gRPC raises any value below 10 s to 10 s. Members close connections that ping more
	// often than every 5 s.
	Time time.Duration

	// Timeout is how long the client waits for the response to a ping before it closes the
	// connection. The default is 5 s. With a short timeout, a brief network stall drops the
	// connection.
	Timeout time.Duration

	// PermitWithoutStream enables pings while no call is in flight, so that the first call after an
	// idle period does not use a dead connection. The default is true.
	PermitWithoutStream bool
}

// withDefaults fills in what the configuration leaves open.
func (c Config) withDefaults() Config {
	defaults := DefaultClientConfig()
	c.DialTimeout = cmp.Or(c.DialTimeout, defaults.DialTimeout)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, defaults.RequestTimeout)
	c.KeepAlive = cmp.Or(c.KeepAlive, defaults.KeepAlive)
	if c.RetryPolicy.isZero() {
		c.RetryPolicy = defaults.RetryPolicy
	}
	c.MaxMessageSize = cmp.Or(c.MaxMessageSize, defaults.MaxMessageSize)
	return c
}

// validate reports everything that is wrong, each as a *ValidationError.
func (c *Config) validate() error {
	var faults []error
	check := func(ok bool, field string, value any, message string) {
		if !ok {
			faults = append(faults, NewValidationError(field, value, message))
		}
	}
	check(len(c.Endpoints) > 0, "Endpoints", c.Endpoints, "must name at least one member")
	for i, endpoint := range c.Endpoints {
		why := grpcclient.FaultOfAddress(endpoint)
		check(why == "", fmt.Sprintf("Endpoints[%d]", i), endpoint, why)
	}
	check(c.DialTimeout >= 0, "DialTimeout", c.DialTimeout, "must not be negative")
	check(c.RequestTimeout >= 0, "RequestTimeout", c.RequestTimeout, "must not be negative")
	check(c.MaxMessageSize >= 0, "MaxMessageSize", c.MaxMessageSize, "must not be negative")
	check(c.KeepAlive.Time >= 0, "KeepAlive.Time", c.KeepAlive.Time, "must not be negative")
	check(c.KeepAlive.Timeout >= 0, "KeepAlive.Timeout", c.KeepAlive.Timeout, "must not be negative")
	check(c.Stream >= StreamAuto && c.Stream <= StreamOff, "Stream", c.Stream, "must be StreamAuto, StreamOn or StreamOff")
	c.RetryPolicy.check(check)
	return errors.Join(faults...)
}
