package lockservice

import (
	"context"
	"hash/fnv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// votersWait is how long WatchVoters waits for a change. Proxies end calls that are silent for longer.
const votersWait = 20 * time.Second

// discovery serves pb.Discovery. Its call is unary, because a stream would pass the unary
// interceptors with which a host keeps strangers out.
type discovery struct {
	pb.UnimplementedDiscoveryServer
	service *Service
	ownPort bool
}

// WatchVoters implements pb.DiscoveryServer. It also answers after Drain: that may be the
// caller's last chance to learn of the successors.
func (d discovery) WatchVoters(ctx context.Context, req *pb.WatchVotersRequest) (*pb.WatchVotersResponse, error) {
	s := d.service
	if err := guard.RunWhileAllowed(ctx, func(ctx context.Context) error { return d.awaitChange(ctx, req.GetFingerprint()) }); err != nil {
		return nil, statusOf(s.detailOf(err))
	}
	addrs, _ := s.cfg.Voters()
	return &pb.WatchVotersResponse{Addresses: addrs, Fingerprint: fingerprint(addrs), Closing: s.leaving.Err() != nil}, nil
}

func (d discovery) awaitChange(ctx context.Context, known uint64) error {
	addrs, changed := d.service.cfg.Voters()
	if fingerprint(addrs) != known {
		return nil
	}
	wait := hostWait
	if d.ownPort {
		wait = votersWait
	}
	limit := d.service.clock.NewTimer(wait)
	defer limit.Stop()
	select {
	case <-changed:
	case <-limit.C:
	case <-d.service.leaving.Done():
	case <-ctx.Done():
	}
	return ctx.Err()
}

func fingerprint(addrs []string) uint64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(strings.Join(addrs, ","))) // a hash takes everything
	return hash.Sum64()
}
