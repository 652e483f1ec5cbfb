package tunnel

import (
	"log/slog"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// DialMembers makes the client of an instance, with or without Join. cfg has the user's settings.
// own are the options that lead to the members.
//
// A member's calls stay in process, and ignore gRPC metadata. So this client does too. The user's
// interceptors run after that, and can add their own.
func DialMembers(cfg client.Config, own ...grpc.DialOption) (client.Client, error) {
	if cfg.Stream == client.StreamAuto && len(cfg.DialOptions) == 0 { // own has no interceptor
		cfg.Stream = client.StreamOn
	}
	cfg.DialOptions = slices.Concat(own, cfg.DialOptions)
	cfg.NoLookup, cfg.EnableMetrics, cfg.RetryPolicy = true, true, client.RetryPolicy(retry.InstancePolicy())
	locks, err := client.Dial(cfg)
	if err == nil {
		grpcclient.SteeringOf(locks).DropHeaders()
	}
	return locks, err
}

// dialThroughTunnels makes the dialled client.
func (t *Tunnels) dialThroughTunnels() (client.Client, error) {
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.Stream = []string{string(t.own)}, t.cfg.Stream
	cfg.Logger, cfg.RequestTimeout = t.cfg.Service.Logger, t.cfg.RequestTimeout
	own := []grpc.DialOption{grpc.WithContextDialer(t.dial), grpc.WithTransportCredentials(tunnelCredentials{insecure.NewCredentials()})}
	// gRPC's timeouts cannot follow the scheduling delay. Those of the peer stream do, and come first.
	cfg.KeepAlive.Timeout += runqueue.MaxAllowance
	own = append(own, grpcclient.WithDialTimeout(cfg.DialTimeout+runqueue.MaxAllowance))
	if len(t.cfg.DialOptions) > 0 {
		cfg.DialOptions = slices.Concat(t.cfg.DialOptions, own) // a tunnel works with no other dialer, and no second TLS
	}
	return DialMembers(cfg, own...)
}

// SharedClient is the client for all callers of an instance. Its Close does nothing.
type SharedClient struct {
	client.Client
	diagnostics.Service
	name string
	log  *slog.Logger
}

// Share wraps the client that DialMembers has made.
func Share(locks client.Client, name string, log *slog.Logger) SharedClient {
	return SharedClient{locks, diagnostics.Of(locks), name, log}
}

// Clock is for package clientenv. It spares each hold several searches by reflection.
func (c SharedClient) Clock() clock.Clock { return clientenv.Clock(c.Client) }

// InstanceName is for package clientenv.
func (c SharedClient) InstanceName() string { return c.name }

// Close does nothing: the instance closes the client.
func (SharedClient) Close() error { return nil }

// Logger is for package clientenv.
func (c SharedClient) Logger() *slog.Logger { return c.log }

// CountLostLock implements metrics.LossCounter, so that a user's wrapper can forward it.
func (c SharedClient) CountLostLock() {
	if own, ok := c.Client.(callctx.Host); ok {
		own.CountLostLock()
	}
}

// Releases implements callctx.Releaser.
func (c SharedClient) Releases() *callctx.Releases {
	if own, ok := c.Client.(callctx.Releaser); ok {
		return own.Releases()
	}
	return new(callctx.Releases)
}
