package grpcclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/pb"
)

// A rollout can replace all instances between two renewals, while DNS still lists the old ones.
// So the client keeps one call of pb.Discovery open, which returns when the voters change.

const (
	// discoveryHeader is in the answers of a member that serves pb.Discovery.
	discoveryHeader = "raftlock-discovery"
	// watchLimit bounds one call. A member answers within 20 s.
	watchLimit = 25 * time.Second
	// minWatchPause lies between two calls. The pause doubles while no member tells the voters.
	minWatchPause = 20 * time.Millisecond
)

// offerWatch starts to watch the voters, if the header of an answer allows that. The watch takes
// the gRPC metadata of that call, which may be the credentials.
func (c *Client) offerWatch(call context.Context, answer ...metadata.MD) {
	if told(discoveryHeader, answer...) == "" || !c.watching.CompareAndSwap(false, true) || !c.Calls.Begin() {
		return
	}
	credentials, _ := metadata.FromOutgoingContext(call)
	credentials.Delete("traceparent") // or that call's trace would never end
	credentials.Delete("tracestate")
	credentials.Delete(queuedHeader)
	go func() {
		defer c.Calls.End()
		c.watchVoters(metadata.NewOutgoingContext(c.life, credentials))
		c.clock.Sleep(c.life, refusedFor)
		c.watching.Store(false) // a later call may have better credentials
	}()
}

// watchVoters follows the voters until ctx ends, or all connected members deny that.
func (c *Client) watchVoters(ctx context.Context) {
	var known uint64
	for pause := minWatchPause; ctx.Err() == nil; c.clock.SleepUnless(ctx, pause, c.pool.voterReached) {
		switch answered, denied := c.watchRound(ctx, &known); {
		case denied:
			return
		case answered:
			pause = minWatchPause
		default:
			pause = min(2*pause, maxReconnect)
		}
	}
}

// watchRound asks one connected member after the other, until one that stays has told the voters.
func (c *Client) watchRound(ctx context.Context, known *uint64) (answered, denied bool) {
	list, asked, denials := c.pool.others(nil, laneUrgent), 0, 0
	for _, e := range list {
		e.connect()
	}
	for _, e := range list {
		if !e.ready(laneUrgent) || !c.pool.use(e) {
			continue
		}
		answer, code := c.askVoters(ctx, e, *known)
		c.pool.done(e)
		if asked++; code == codes.PermissionDenied || code == codes.Unauthenticated || code == codes.Unimplemented {
			denials++
		}
		if len(answer.GetAddresses()) == 0 {
			continue
		}
		*known = answer.GetFingerprint()
		if c.pool.setVoters(c.life, validAddresses(answer.GetAddresses())); !answer.GetClosing() {
			return true, false
		}
	}
	return false, asked > 0 && denials == asked
}

// askVoters returns nil unless a member of the client's cluster answers.
func (c *Client) askVoters(ctx context.Context, e *endpoint, known uint64) (*pb.WatchVotersResponse, codes.Code) {
	ctx, cancel := c.clock.WithTimeout(ctx, watchLimit)
	conn := e.conn(laneUrgent)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	// A dial to a member that has just gone can hang for seconds. The others may be gone by then, too.
	watching.Go(func() {
		defer cancel()
		awaitRedial(ctx, conn)
	})
	var header, trailer metadata.MD
	answer, err := pb.NewDiscoveryClient(conn).WatchVoters(c.pool.addressed(ctx), &pb.WatchVotersRequest{Fingerprint: known},
		grpc.Header(&header), grpc.Trailer(&trailer))
	if err != nil || c.hearHeaders(e, header, trailer) != "" {
		return nil, status.Code(err)
	}
	return answer, codes.OK
}

// awaitRedial returns when conn has begun to connect again, or ctx has ended.
func awaitRedial(ctx context.Context, conn *grpc.ClientConn) {
	for state := conn.GetState(); state != connectivity.Connecting; state = conn.GetState() {
		if !conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// validAddresses also bounds how many connections an answer can cause.
func validAddresses(addrs []string) []string {
	const maxVoters = 16
	return slices.DeleteFunc(addrs[:min(len(addrs), maxVoters)], func(addr string) bool { return FaultOfAddress(addr) != "" })
}
