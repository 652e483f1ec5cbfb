package instance

import (
	"context"
	"errors"
	"slices"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/join/tunnel"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

func (in *Instance) openTunnels() (*tunnel.Tunnels, error) {
	t, err := tunnel.Open(tunnel.Config{
		Service: lockservice.Config{
			Shared: in.cfg.Shared, Backend: seatBackend{in: in}, Cluster: in.ClusterID, Leader: in.tunnelLeader,
			Logger: in.log, Gate: guard.NewGate(nil, in.cfg.Audit),
		},
		Address: in.address, Dial: in.dialTunnel, DialCalls: in.dialCalls, IsLeader: in.isLeader, Direct: in.callNode,
		DialOptions: in.cfg.DialOptions, Stream: in.cfg.Stream,
		RequestTimeout: in.cfg.Node.RequestTimeout, DefaultTTL: in.cfg.Node.Limits.DefaultTTL,
	})
	if err == nil {
		in.life.Go("serve instances", t.Serve)
	}
	return t, err
}

// tunnelLeader is Leader, with the peer address.
func (in *Instance) tunnelLeader() (name, addr string) {
	if !in.currentState().seat.serves() {
		return "", "" // a name would say that it can pass calls on
	}
	name, _ = in.Leader()
	return name, in.addressOf(name)
}

func (in *Instance) isLeader() bool {
	node := in.Node()
	return node != nil && node.IsLeader()
}

// callNode makes a direct attempt of the host's client.
func (in *Instance) callNode(ctx context.Context, req *callstream.Request) (callstream.Reply, error) {
	seat := in.currentSeat()
	if !seat.serves() {
		return callstream.Reply{}, in.NoMember("") // a reply does not name the operation
	}
	reply, err := seat.attempts.Direct(ctx, req)
	if err == nil && req.Kind == callstream.Renew {
		in.warnOfLongTTL(req.LockID, req.TTL)
	}
	return reply, err
}

func (in *Instance) dialTunnel(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	question := in.message()
	question.Tunnel = true
	s, _, err := in.dial(ctx, addr, question)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (in *Instance) dialCalls(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	question := in.message()
	question.Calls = protocol.CallsVersion
	c, answer, err := in.dial(ctx, addr, question)
	if err != nil {
		return nil, err
	}
	if answer.Calls != question.Calls {
		return nil, errors.Join(protocol.ErrOlderBuild, c.Close())
	}
	return c.PeerStream, nil
}

// carry serves the rest of a stream if its question has asked for that, and reports whether it has.
func (in *Instance) carry(s raftlock.PeerStream, question *protocol.Message) bool {
	switch {
	case question.Calls == protocol.CallsVersion:
		in.tunnels.ServeCalls(s, question.From.Address)
	case question.Tunnel:
		in.tunnels.Carry(s, question.From.Address)
	default:
		return false
	}
	return true
}

// tunnelEnds are the voters. The leader comes first, because the client learns who leads only from
// an answer. Without any voters, this instance tells the host's client why.
func (k *knowledge) tunnelEnds() (addrs []string) {
	for _, s := range k.view.Seats {
		switch {
		case !s.Voter || s.Address == "":
		case s.Address == k.view.Leader:
			addrs = slices.Insert(addrs, 0, s.Address)
		default:
			addrs = append(addrs, s.Address)
		}
	}
	if len(addrs) == 0 || k.seat != nil {
		addrs = append(addrs, k.Address)
	}
	return addrs
}
