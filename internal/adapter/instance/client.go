package instance

import (
	"context"
	"log/slog"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// DialMembers makes the client of an instance, with or without Join. cfg has the user's settings.
// own are the options that lead to the members.
func DialMembers(cfg client.Config, own ...grpc.DialOption) (client.Client, error) {
	if cfg.Stream == client.StreamAuto && len(cfg.DialOptions) == 0 { // own has no interceptor
		cfg.Stream = client.StreamOn
	}
	cfg.DialOptions = slices.Concat(own, cfg.DialOptions)
	cfg.NoLookup, cfg.EnableMetrics, cfg.RetryPolicy = true, true, client.RetryPolicy(retry.InstancePolicy())
	return client.Dial(cfg)
}

// dialThroughTunnels makes the host's client.
func (in *Instance) dialThroughTunnels() (client.Client, error) {
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.Stream = []string{in.cfg.Address}, in.cfg.Stream
	cfg.Logger, cfg.RequestTimeout = in.log, in.cfg.Node.RequestTimeout
	own := []grpc.DialOption{grpc.WithContextDialer(in.dialTunnel), grpc.WithTransportCredentials(tunnelCredentials{insecure.NewCredentials()})}
	if len(in.cfg.DialOptions) > 0 {
		cfg.DialOptions = slices.Concat(in.cfg.DialOptions, own) // a tunnel works with no other dialer, and no second TLS
	}
	return DialMembers(cfg, own...)
}

// tunnelCredentials tell gRPC that a tunnel is private: it has the TLS of the peers, or stays on
// this machine. Otherwise gRPC would refuse a user's per-call credentials.
type tunnelCredentials struct {
	credentials.TransportCredentials
}

func (tunnelCredentials) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return conn, tunnelInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

func (tunnelCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: tunnelInfo{}.AuthType()}
}

func (c tunnelCredentials) Clone() credentials.TransportCredentials { return c }

type tunnelInfo struct{ credentials.CommonAuthInfo }

func (tunnelInfo) AuthType() string { return "tunnel" }

// Shared is the client for all callers of an instance. Its Close does nothing.
func Shared(locks client.Client, log *slog.Logger) client.Client { return sharedClient{locks, log} }

type sharedClient struct {
	client.Client
	log *slog.Logger
}

func (sharedClient) Close() error { return nil }

// Logger is for client.Lead.
func (c sharedClient) Logger() *slog.Logger { return c.log }

// Clock lets releases share the timers of the client's clock.
func (c sharedClient) Clock() clock.Clock { return clock.Of(c.Client) }

// hostClient is the shared client with Join. In a member, GetStatus and Health describe that member.
type hostClient struct {
	sharedClient
	in *Instance
}

func (c hostClient) isMember() bool {
	return c.in.life.Ctx.Err() == nil && c.in.currentState().seat.serves()
}

func (c hostClient) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	if req != nil && c.isMember() {
		return nodeBackend{in: c.in}.GetStatus(ctx, req)
	}
	return c.Client.GetStatus(ctx, req)
}

func (c hostClient) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	if req != nil && c.isMember() {
		return nodeBackend{in: c.in}.Health(ctx, req)
	}
	return c.Client.Health(ctx, req)
}
