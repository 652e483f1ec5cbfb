package instance

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/tunnel"
)

// hostClient is the shared client with Join. In a member, GetStatus and Health describe that member.
type hostClient struct {
	tunnel.SharedClient
	in *Instance
}

func (c hostClient) isMember() bool {
	return c.in.life.Ctx.Err() == nil && c.in.currentState().seat.serves()
}

// ClusterProblem is for package clientenv.
func (c hostClient) ClusterProblem() string {
	k := c.in.currentState()
	return c.in.problem(&k)
}

// AwaitsTakeover is for package clientenv.
func (c hostClient) AwaitsTakeover() bool { return c.in.awaitsTakeover() }

func (c hostClient) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	if req != nil && c.isMember() {
		return seatBackend{in: c.in}.GetStatus(ctx, req)
	}
	return c.Client.GetStatus(ctx, req)
}

func (c hostClient) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	if req != nil && c.isMember() {
		return seatBackend{in: c.in}.Health(ctx, req)
	}
	return c.Client.Health(ctx, req)
}
