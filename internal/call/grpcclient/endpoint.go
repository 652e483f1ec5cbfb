package grpcclient

import (
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/internal/call/callstream"
)

// endpoint is one address of a member, and the connections to it.
type endpoint struct {
	name  string // host:port as configured or as a member told it
	addr  string // what is dialled: name, or one of several addresses behind it
	conns [connsPerEndpoint]*grpc.ClientConn

	// users counts the attempts that go over it; retired says that it is to be
	// closed when there are none. Both belong to the pool's mutex.
	users   int
	retired bool

	health      health
	named       atomic.Pointer[string] // the leader in its last answer that named one
	proxied     atomic.Bool            // see proxyLimit
	tellsQueued atomic.Bool            // see queuedAfter

	waits atomic.Int32 // the attempts that may keep a place on the first connection for long

	stream       atomic.Pointer[callstream.Stream] // the latest one; nil before the first
	streamOpened time.Time                         // belongs to the pool's mutex
	earlier      []*callstream.Stream              // replaced streams that may still have calls; belongs to the pool's mutex until close

	pingMu  sync.Mutex
	pingers [connsPerEndpoint]*pinger // for the attempts that wait; nil without any
}

// leaderNamed is "" if no answer has named one.
func (e *endpoint) leaderNamed() string {
	if name := e.named.Load(); name != nil {
		return *name
	}
	return ""
}

// connect starts connecting, if it has not begun. It does not wait.
func (e *endpoint) connect() {
	for _, conn := range e.conns {
		conn.Connect()
	}
}

func (e *endpoint) close() {
	var closing sync.WaitGroup
	for _, conn := range e.conns {
		closing.Go(func() { _ = conn.Close() }) // it says only that it was closed before
	}
	closing.Wait()
	if s := e.stream.Load(); s != nil {
		s.Close()
	}
	for _, s := range e.earlier {
		s.Close()
	}
}

// maxReconnect is the longest pause between attempts to connect to an endpoint
// that is down.
const maxReconnect = 3 * time.Second

// newEndpoint makes the connections of an endpoint, without connecting. The
// name stands in for the address in all that is said to the member, so that its
// certificate is checked against what the caller wrote.
func newEndpoint(cfg *Config, tap *wiretap, name, addr string) (*endpoint, error) {
	e := &endpoint{name: name, addr: addr}
	target, options := "passthrough:///"+url.PathEscape(addr), dialOptions(cfg, tap)
	if addr != name {
		options = slices.Clip(append(options, ProxyAs(name)))
	} else if !slices.Contains(cfg.Endpoints, name) {
		options = slices.Clip(append(options, ProxyAs(cfg.Endpoints...)))
	}
	for l := range e.conns {
		var conn *grpc.ClientConn
		var err error
		if addr != name {
			conn, err = grpc.NewClient(target, slices.Insert(options, 0, grpc.WithAuthority(name))...) // first, so that DialOptions can override it
		}
		if addr == name || err != nil { // credentials that know the server's name do not bear another
			conn, err = grpc.NewClient(target, options...)
		}
		if err != nil {
			for _, made := range e.conns[:l] {
				_ = made.Close()
			}
			return nil, err
		}
		e.conns[l] = conn
	}
	return e, nil
}

// ProxyAs is the option for an address that was learned through endpoints, from DNS or from a member.
// It bypasses the proxy if they all do. gRPC would match NO_PROXY only against the address itself.
func ProxyAs(endpoints ...string) grpc.DialOption {
	if slices.ContainsFunc(endpoints, func(name string) bool { return !IsDirect(name) }) {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithNoProxy()
}

// IsDirect reports whether the environment has no proxy for host:port.
func IsDirect(name string) bool {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: name}})
	return proxy == nil && err == nil
}

// window is how many bytes of one gRPC stream may be on their way to the client. It is
// fixed, because gRPC would send a ping after each answer to estimate it.
const window = 1 << 20

// WithDialTimeout bounds each attempt to connect.
func WithDialTimeout(timeout time.Duration) grpc.DialOption {
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay = 100 * time.Millisecond
	reconnect.MaxDelay = min(maxReconnect, timeout) // a longer one would lengthen the attempts, too
	return grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: timeout})
}

func dialOptions(cfg *Config, tap *wiretap) []grpc.DialOption {
	options := []grpc.DialOption{
		WithDialTimeout(cfg.DialTimeout),
		grpc.WithKeepaliveParams(cfg.KeepAlive),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(cfg.MaxMessageSize),
			grpc.MaxCallSendMsgSize(cfg.MaxMessageSize),
		),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(4 * window),
		grpc.WithStatsHandler(tap),
		grpc.WithDisableServiceConfig(), // repeats are this package's business
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0), // a renewal must find its connection
	}
	if cfg.TLS == nil {
		options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	} else {
		options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(cfg.TLS)))
	}
	return slices.Clip(append(options, cfg.DialOptions...))
}

// String names an endpoint in an error.
func (e *endpoint) String() string {
	if e.addr == e.name {
		return e.name
	}
	return e.name + " (" + e.addr + ")"
}
