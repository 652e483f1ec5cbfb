package tunnel

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

// Lock calls have a peer stream of their own, without gRPC inside. Its first frame is the id of the
// cluster that they are for. Each further frame is one message of pb.Calls.

// lastReplyLimit is how long a client may take to read the last message of its stream.
const lastReplyLimit = time.Second

// dialCalls implements grpcclient.Bypass. After a failure the calls take the tunnel, as they must to an older build.
func (t *Tunnels) dialCalls(ctx context.Context, addr, cluster string) callstream.ClientWire {
	if addr == t.cfg.Address() {
		return nil
	}
	s, err := t.cfg.DialCalls(ctx, addr)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { _ = s.Close() }) // the reader sees that
	if s.Send([]byte(cluster)) != nil {
		return nil
	}
	return clientWire{s}
}

// ServeCalls answers the lock calls of another instance, and returns when their stream has ended.
func (t *Tunnels) ServeCalls(s raftlock.PeerStream, from string) {
	ctx, end := context.WithCancel(t.open)
	defer end()
	context.AfterFunc(ctx, func() { _ = s.Close() }) // the reader sees that
	cluster, err := s.Recv()
	if err != nil {
		return
	}
	ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(lockservice.ClusterHeader, string(cluster)))
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: address(from), LocalAddr: t.own})
	if t.serveCalls(serverWire{s, ctx, end}) == nil {
		// The last message says which calls were not made, and Close may drop it. The client closes when it has read it.
		clock.Clock{}.Sleep(ctx, lastReplyLimit)
	}
}

type clientWire struct{ stream raftlock.PeerStream }

func (w clientWire) Send(m *pb.Requests) error { return sendMessage(w.stream, m) }

func (w clientWire) Recv() (*pb.Replies, error) {
	m := new(pb.Replies)
	return m, receiveMessage(w.stream, m)
}

type serverWire struct {
	stream raftlock.PeerStream
	ctx    context.Context
	end    func() // ends ctx
}

func (w serverWire) Context() context.Context { return w.ctx }

func (w serverWire) Send(m *pb.Replies) error { return sendMessage(w.stream, m) }

func (w serverWire) Recv() (*pb.Requests, error) {
	m := new(pb.Requests)
	if err := receiveMessage(w.stream, m); err != nil {
		w.end()
		return nil, errors.New(err.Error()) // never io.EOF: a peer stream cannot be closed in one direction
	}
	return m, nil
}

func sendMessage(s raftlock.PeerStream, m proto.Message) error {
	frame, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return s.Send(frame)
}

func receiveMessage(s raftlock.PeerStream, into proto.Message) error {
	frame, err := s.Recv()
	if err != nil {
		return err
	}
	return proto.Unmarshal(frame, into)
}
