package connect

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

const (
	// lookFirst is needed because a name may have a new place by now, which a repeat would remove.
	lookFirst = "check `raftlock member list` before you retry"
	inDoubt   = "the change may have been made: " + lookFirst
)

// memberCall is one call of the service raftlock.Members.
type memberCall func(context.Context, *grpc.ClientConn) error

// AskMembers makes a call at one endpoint after the other, until one can be reached.
// Any member takes any call. One that was silent gets a second turn after the others.
// A change that may have been made is not repeated: see lookFirst.
func (c *Flags) AskMembers(ctx context.Context, call func(context.Context, pb.MembersClient) error) error {
	return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error { return call(ctx, pb.NewMembersClient(conn)) })
}

// ListMembers returns the members, and by name whether each answers the one that was asked.
// answers is empty if that one does not tell.
func (c *Flags) ListMembers(ctx context.Context) (members []*pb.Member, answers map[string]bool, err error) {
	answers = map[string]bool{}
	err = c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		list, err := pb.NewMembersClient(conn).List(ctx, &pb.ListMembersRequest{})
		if err != nil {
			return err
		}
		members = list.GetMembers()
		ctx, cancel := context.WithTimeout(ctx, SilentAfter)
		defer cancel()
		seen, _ := pb.NewRaftLockClient(conn).GetStatus(ctx, &pb.GetStatusRequest{IncludeMembers: true}) // the list stands without it
		for _, m := range seen.GetMembers() {
			answers[m.GetName()] = m.GetAnswers()
		}
		return nil
	})
	return members, answers, err
}

func (c *Flags) ask(ctx context.Context, call memberCall) error {
	cfg, err := c.Config()
	if err != nil {
		return err
	}
	secured, err := c.credentialsOf(&cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.RequestTimeout)
	defer cancel()
	options := []grpc.DialOption{grpc.WithTransportCredentials(secured), grpc.WithStatsHandler(changeTracker{}), grpcclient.ProxyAs(cfg.Endpoints...)}
	var tried failedAttempts
	queue := slices.Clone(cfg.Endpoints)
	for i := 0; i < len(queue); i++ {
		last, err := askAt(ctx, queue[i], options, patienceAt(ctx, &cfg, i, len(queue)), call)
		if err != nil || last.said.Code() == codes.OK {
			return err
		}
		interrupted := errors.Is(ctx.Err(), context.Canceled)
		if interrupted && last.mayBeMade() {
			return fmt.Errorf("%w; %s", exit.ErrInterruptedChange, inDoubt)
		}
		if interrupted || !last.worthAnotherEndpoint() {
			return last.asError()
		}
		if last.mayBeMade() {
			return noAnswer(queue[i] + ": " + withoutGRPC(last.said.Message()) + "; " + inDoubt)
		}
		tried.add(queue[i], last)
		if last.silent && i < len(cfg.Endpoints) {
			queue = append(queue, queue[i])
		}
		queue = last.withLeader(queue)
	}
	return tried.noEndpoint()
}

// patienceAt is how long testEndpoint may take in turn i of all turns. The last of the configured
// endpoints needs no test if no second turn follows: that is 0. Second turns share the time that is left.
func patienceAt(ctx context.Context, cfg *client.Config, i, turns int) time.Duration {
	switch first := len(cfg.Endpoints); {
	case i == first-1 && turns == first:
		return 0
	case i < first:
		return cfg.RequestTimeout / time.Duration(first)
	}
	deadline, _ := ctx.Deadline()
	return time.Until(deadline) / time.Duration(turns-i)
}

// askAt makes a call at one endpoint. With a positive patience, it tests the endpoint first.
func askAt(ctx context.Context, endpoint string, options []grpc.DialOption, patience time.Duration, call memberCall) (*attempt, error) {
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(endpoint), options...)
	if err != nil {
		return nil, exit.Misuse("--endpoints: %w", err)
	}
	defer func() { _ = conn.Close() }() // it fails only if it is closed already
	if patience > 0 {
		if failed := testEndpoint(ctx, pb.NewMembersClient(conn), patience); failed != nil {
			return failed, nil
		}
	}
	return callWithinLimit(ctx, conn, call), nil
}

func (c *Flags) credentialsOf(cfg *client.Config) (credentials.TransportCredentials, error) {
	if cfg.TLS == nil {
		return insecure.NewCredentials(), nil
	}
	source, err := c.Certificates(cfg)
	if err != nil {
		return nil, err
	}
	return source.Credentials(nil), nil
}

// testEndpoint makes a read. It returns nil, or why the next endpoint should be asked instead.
// The change itself has no such time limit, because it may take long at a healthy member.
func testEndpoint(ctx context.Context, m pb.MembersClient, patience time.Duration) *attempt {
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := m.List(limited, &pb.ListMembersRequest{})
	switch said := status.Convert(err); {
	case err == nil || ctx.Err() != nil:
	case limited.Err() != nil || said.Code() == codes.DeadlineExceeded:
		return &attempt{said: status.New(codes.Unavailable, "no answer in time"), silent: true}
	case said.Code() == codes.Unavailable:
		return &attempt{said: said}
	}
	return nil
}

// callWithinLimit repeats a call once if a limit has refused it. The read of testEndpoint may have
// used the caller's only call of this second.
func callWithinLimit(ctx context.Context, conn *grpc.ClientConn, call memberCall) *attempt {
	first := makeAttempt(ctx, conn, call)
	if first.said.Code() != codes.ResourceExhausted || first.mayBeMade() {
		return first
	}
	select {
	case <-time.After(time.Second):
		return makeAttempt(ctx, conn, call)
	case <-ctx.Done():
		return first
	}
}

// attempt is how one call has ended.
type attempt struct {
	said   *status.Status
	silent bool // testEndpoint has got no answer in time
	// gRPC also makes up a status when a connection fails or a stream is reset. Its code can
	// be that of a refusal. So changeTracker notes what has happened on the wire.
	changeSent, answered atomic.Bool
}

type attemptKey struct{}

func makeAttempt(ctx context.Context, conn *grpc.ClientConn, call memberCall) *attempt {
	a := new(attempt)
	a.said = status.Convert(call(context.WithValue(ctx, attemptKey{}, a), conn))
	return a
}

// mayBeMade reports whether a failed attempt may have changed the members. A change that was
// sent is in doubt, unless the other end has refused it.
func (a *attempt) mayBeMade() bool {
	if !a.changeSent.Load() {
		return false
	}
	if outcome := detailOf(a.said, "outcome"); outcome != "" {
		return outcome == "unknown"
	}
	switch a.said.Code() {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.ResourceExhausted, codes.Unimplemented:
		return !a.answered.Load()
	}
	return true
}

// withLeader adds the leader to the endpoints, if an instance that is no member has named it.
func (a *attempt) withLeader(endpoints []string) []string {
	if leader := detailOf(a.said, "leader_address"); leader != "" && !slices.Contains(endpoints, leader) {
		return append(endpoints, leader)
	}
	return endpoints
}

// isVerdict reports whether the cluster has judged a change. Other members would say the same.
func (a *attempt) isVerdict() bool { return detailOf(a.said, "change") != "" }

// worthAnotherEndpoint reports whether another endpoint may do better.
func (a *attempt) worthAnotherEndpoint() bool {
	return a.said.Code() == codes.Unimplemented || a.said.Code() == codes.Unavailable && !a.isVerdict()
}

// asError is the error if this attempt ends the command.
func (a *attempt) asError() error {
	text, code := withoutGRPC(a.said.Message()), a.said.Code()
	switch {
	case a.isVerdict() && a.mayBeMade():
		return errors.New(text) // the name has a new place, which a repeat would remove
	case a.isVerdict(), code == codes.InvalidArgument:
		text = "the cluster rejected the request: " + Reason(errors.New(text))
	}
	if a.mayBeMade() {
		text += "; " + inDoubt
	}
	if code == codes.DeadlineExceeded {
		return noAnswer(text)
	}
	return errors.New(text)
}

// errorDetail returns what a member adds to its errors, or nil.
func errorDetail(said *status.Status) *pb.ErrorDetail {
	for _, d := range said.Details() {
		if detail, ok := d.(*pb.ErrorDetail); ok {
			return detail
		}
	}
	return nil
}

// detailOf returns a detail of a member's error, or "".
func detailOf(said *status.Status, key string) string { return errorDetail(said).GetDetails()[key] }

// changeTracker is a stats.Handler that fills in the attempt of a change.
type changeTracker struct{}

func (changeTracker) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	if info.FullMethodName == pb.Members_List_FullMethodName {
		return context.WithValue(ctx, attemptKey{}, new(attempt)) // nobody asks what a read has changed
	}
	return ctx
}

func (changeTracker) HandleRPC(ctx context.Context, event stats.RPCStats) {
	a := ctx.Value(attemptKey{}).(*attempt)
	switch event.(type) {
	case *stats.OutPayload:
		a.changeSent.Store(true)
	case *stats.InTrailer:
		a.answered.Store(true)
	}
}

func (changeTracker) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (changeTracker) HandleConn(context.Context, stats.ConnStats) {}

// failedAttempts has the endpoints that have not taken a call, and words the error.
type failedAttempts struct {
	reasons  []string
	closed   int  // endpoints without the service
	noLeader bool // one of them has answered that it knows no leader
	silent   bool // one of them has not answered in time: it may wait for a leader
	answered bool // one of them is a member
}

func (f *failedAttempts) add(endpoint string, a *attempt) {
	why := withoutGRPC(a.said.Message())
	if a.said.Code() == codes.Unimplemented {
		f.closed++
		why = "the membership API is disabled"
	}
	f.reasons = append(f.reasons, endpoint+": "+why)
	f.silent, f.answered = f.silent || a.silent, f.answered || errorDetail(a.said) != nil
	f.noLeader = f.noLeader || errorDetail(a.said).GetCode() == pb.ErrorCode_NO_LEADER
}

// noEndpoint is the error if no endpoint is left.
func (f *failedAttempts) noEndpoint() error {
	const advice = "to list the members, run `raftlock status --cluster`; to change fixed members, check that --endpoints has client addresses, not peer addresses; then restart a member with --client-ca or --allow-member-changes (embed.Config.ServeMembers)"
	if f.closed == len(f.reasons) {
		return errors.New("the membership API is disabled on all endpoints: " + advice)
	}
	text := strings.Join(f.reasons, "; ")
	if f.noLeader {
		return Explain(fmt.Errorf("%w: %s", client.ErrLeaderUnavailable, text))
	}
	if f.silent {
		return noAnswer(Reason(errors.New(text)))
	}
	if f.closed > 0 {
		return exit.New(exit.NoCluster, fmt.Errorf("the request failed on all endpoints: %s; %s", Reason(errors.New(text)), advice))
	}
	err := fmt.Errorf("%w: %s", client.ErrUnavailable, text)
	if f.answered {
		err = failure.MarkAnswered(err)
	}
	return Explain(err)
}
