package lockservice

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// Every answer, errors included, carries these headers: the id of the cluster,
// where its leader serves clients, and the default TTL, such as "30s". One that is not
// known is left out.
//
// Renew and GetLockInfo add recoveredTrailer for a grant from before a recovery. It is
// a trailer because an interceptor of the host may have sent the headers already.
//
// Calls of this project's client carry ClusterHeader, too: the cluster that they are
// for, "" if any will do. An Acquire with fitTTLHeader has a TTL that its user has not chosen. The member
// lowers that to its DefaultTTL, which the client knows only after its first answer.
const (
	ClusterHeader = "raftlock-cluster"
	LeaderHeader  = "raftlock-leader"
	ttlHeader     = "raftlock-default-ttl"
	leadTTLHeader = "raftlock-lead-ttl"
	fitTTLHeader  = "raftlock-fit-ttl"

	discoveryHeader  = "raftlock-discovery" // says that pb.Discovery is served
	recoveredTrailer = "raftlock-recovered"
)

// Config is what a service serves.
type Config struct {
	// Backend carries out the calls. The service sets its retry policy, because
	// remote callers repeat most calls themselves; it does not close it.
	Backend backend.Backend

	// Cluster returns the id of the cluster, "" while it has none. It must not
	// block.
	Cluster func() string

	// Leader returns the leader's name and where it serves clients, both empty
	// while none is known. It must not block.
	Leader func() (name, clientAddress string)

	// Voters, unless it is nil, is served as pb.Discovery. It returns the voters' client addresses
	// in order, and what is closed when they change. It must not block.
	Voters func() (addrs []string, changed <-chan struct{})

	// Members, unless it is nil, is served as pb.Members beside the locks.
	Members Membership

	// Problem, unless it is nil, returns what health must report besides the member's
	// own state, or "". If it is fatal, the member counts as not serving.
	Problem func() (text string, fatal bool)

	// Gate admits each call. nil admits all, and keeps no audit log.
	Gate *guard.Gate

	// Shared connects the services of one member. If it is nil, this service stands alone.
	Shared *Shared

	// Tunnel marks the service to which the others forward their calls. It does not count those
	// calls again. It is drained by itself, because the others need it until they are drained.
	Tunnel bool

	// Logger gets what no caller can mend: panics and overload. nil is silent.
	Logger *slog.Logger
}

// Service answers the RPCs of pb.RaftLock. All methods may be called
// concurrently.
type Service struct {
	pb.UnimplementedRaftLockServer
	*Shared
	*drain

	cfg   Config
	gate  *guard.Gate
	locks guard.Client
	clock clock.Clock

	defaultTTL string // for ttlHeader; "" if Config.Backend does not tell it
	leaderTTL  string // for leadTTLHeader

	logger    *slog.Logger
	panics    loglimit.Limiter // a caller may be able to repeat one
	overloads loglimit.Limiter

	watch     healthWatch
	successes atomic.Int64 // see brake
	unary     brakes
}

// New returns a service. It starts nothing.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, gate: cfg.Gate, locks: guard.NewClient(cfg.Backend), clock: clock.Of(cfg.Backend), logger: cfg.Logger}
	if s.logger == nil {
		s.logger = slog.New(slog.DiscardHandler)
	}
	if s.gate == nil {
		s.gate = guard.NewGate(nil, nil)
	}
	if ttl := s.DefaultTTL(); ttl != 0 {
		s.defaultTTL, s.leaderTTL = ttl.String(), cfg.Backend.LeaderTTL().String()
	}
	if s.Shared = cfg.Shared; s.Shared == nil {
		s.Shared = NewShared(0)
	}
	if s.drain = s.outer; cfg.Tunnel {
		s.drain = newDrain()
	}
	s.watch.init()
	cfg.Backend.SetRetryPolicy(onceMore)
	return s
}

// onceMore repeats a call that lost its leader, once: then this member knows whether
// the first attempt was made. A caller that has to repeat the call itself may be told
// that it does not hold what it has just released. All else is for the caller to
// repeat, at another member.
var onceMore = client.RetryPolicy{MaxRetries: 1, RetryableErrors: []pb.ErrorCode{pb.ErrorCode_UNAVAILABLE}}

// Register registers the service with a gRPC server, which may be the host's
// own. Register before the server serves.
func (s *Service) Register(registrar grpc.ServiceRegistrar) { s.register(registrar, false) }

func (s *Service) register(registrar grpc.ServiceRegistrar, own bool) {
	var locks pb.RaftLockServer = s
	if !own {
		locks = hosted{s}
	}
	registrar.RegisterService(s.wrap(pb.RaftLock_ServiceDesc, own), locks)
	if s.cfg.Voters != nil {
		registrar.RegisterService(s.wrap(pb.Discovery_ServiceDesc, own), discovery{service: s, ownPort: own})
	}
	if s.cfg.Members != nil {
		registrar.RegisterService(s.wrap(pb.Members_ServiceDesc, own), membersFace{service: s, members: s.cfg.Members})
	}
}

// wrap gives each method of a service what no interceptor could: the gate, also on
// a server of the host's own, a decoder that says what is wrong with a message, and
// headers on every answer. own says that the server is from NewServer.
func (s *Service) wrap(desc grpc.ServiceDesc, own bool) *grpc.ServiceDesc {
	methods := make([]grpc.MethodDesc, len(desc.Methods))
	for i, method := range desc.Methods {
		name := "/" + desc.ServiceName + "/" + method.MethodName
		handler := s.counted(desc.ServiceName, method.MethodName, s.wrapMethod(name, method.Handler, own))
		methods[i] = grpc.MethodDesc{MethodName: method.MethodName, Handler: handler}
	}
	desc.Methods, desc.Streams = methods, slices.Clone(desc.Streams)
	for i, stream := range desc.Streams {
		desc.Streams[i].Handler = s.wrapStream("/"+desc.ServiceName+"/"+stream.StreamName, stream.Handler)
	}
	return &desc
}

func (s *Service) wrapMethod(name string, handle grpc.MethodHandler, own bool) grpc.MethodHandler {
	lists := name == pb.RaftLock_GetLocks_FullMethodName || name == pb.RaftLock_GetLockInfo_FullMethodName || name == pb.Diagnostics_GetHistory_FullMethodName
	return func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (answer any, err error) {
		if lists && own { // only that server counts listings
			keepPlain(ctx)       // an interceptor may send the headers
			defer keepPlain(ctx) // or choose a compressor
		}
		var known atomic.Bool // an interceptor may return while the call runs on another goroutine
		known.Store(s.gate.AdmitsAll())
		defer func() {
			if p := recover(); p != nil {
				answer, err = nil, s.panicked(p)
			}
			if _, locks := srv.(pb.RaftLockServer); locks && err != nil && !isOurs(ctx) {
				err = forOthers(err)
			}
			if known.Load() {
				s.sign(ctx)
			}
		}()
		if err := s.checkRoom(ctx, name); err != nil {
			return nil, err
		}
		if name == pb.RaftLock_Acquire_FullMethodName {
			var end func()
			ctx, end = s.relay(ctx, interceptor != nil)
			defer end()
		}
		return s.serve(ctx, name, &known, func(ctx context.Context, decode func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
			return handle(srv, ctx, decode, i)
		}, decode, interceptor)
	}
}

// catch turns a panic into an error. It must be deferred.
func (s *Service) catch(err *error) {
	if p := recover(); p != nil {
		*err = s.panicked(p)
	}
}

// panicked logs a panic, and returns the error for the caller.
func (s *Service) panicked(p any) refusal {
	s.panics.Error(s.logger, s.clock.Now(), "panic in a call", "value", p, "stack", string(debug.Stack()))
	message := fmt.Sprintf("panic: %v", p)
	if !s.gate.AdmitsAll() { // it may come from Authorize, and tell secrets
		message = "panic: see the member's log"
	}
	return refusal{&pb.ErrorDetail{Code: pb.ErrorCode_INTERNAL_ERROR, Message: message, Details: failure.OutcomeUnknown.Details()}}
}

// checkCluster refuses a call that was meant for another cluster: its caller would
// not believe the answer, and the lock would be held by nobody who knows.
func (s *Service) checkCluster(ctx context.Context) error {
	wanted := metadata.ValueFromIncomingContext(ctx, ClusterHeader)
	own := s.cfg.Cluster()
	if len(wanted) == 0 || wanted[0] == "" || wanted[0] == own {
		return nil
	}
	why := fmt.Sprintf("this member belongs to cluster %q; the call is for cluster %.80q", own, wanted[0])
	if own == "" {
		why = "this member does not belong to a cluster yet"
	}
	return unavailable(why)
}

// sign puts the headers on an answer that is about to be sent.
func (s *Service) sign(ctx context.Context) {
	header := metadata.MD{}
	if id := s.cfg.Cluster(); id != "" {
		header.Set(ClusterHeader, id)
	}
	// The leader chooses its address. A control character in a header makes clients drop the answer.
	if _, address := s.cfg.Leader(); address != "" && !strings.ContainsFunc(address, unicode.IsControl) {
		header.Set(LeaderHeader, address)
	}
	if s.defaultTTL != "" {
		header.Set(ttlHeader, s.defaultTTL)
		header.Set(leadTTLHeader, s.leaderTTL)
	}
	if s.cfg.Voters != nil {
		header.Set(discoveryHeader, "1")
	}
	if s.cfg.Backend.IsOverloaded() {
		header.Set(overloadedHeader, "1")
	}
	if grpc.SetHeader(ctx, header) != nil { // they were sent: see queuedHeader
		_ = grpc.SetTrailer(ctx, header) // it fails when the caller is gone
	}
}

// tellRecovered is for an answer that tells the end of a grant.
func tellRecovered(ctx context.Context, report *callctx.Report) {
	if report.Recovered() {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(recoveredTrailer, "1")) // it fails when the caller is gone
	}
}

// carry runs a call. The context that it gets does not end as gRPC's does: that
// one ends for a caller who cancels as well as for a connection that breaks, and
// the member must take both for the latter. A wait ends when the member is about
// to close, too.
func (s *Service) carry(ctx context.Context, waits bool, run func(context.Context) error) error {
	if !s.calls.Begin() {
		return unavailable("the member is closing")
	}
	defer s.calls.End()
	call, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	lose := func() { cancel(callctx.ErrConnectionLost) }
	defer context.AfterFunc(ctx, lose)()
	if waits {
		defer context.AfterFunc(s.leaving, lose)()
		if !isOurs(ctx) {
			go s.whileCutOff(call, lose)
		}
	}
	if err := run(call); err != nil {
		detail := s.detailOf(err)
		s.explain(ctx.Err(), call, detail)
		return refusal{detail}
	}
	return nil
}

// patience is how long others than this project's clients may wait at a member that
// has no leader.
const patience = 5 * time.Second

// whileCutOff calls lose when this member has had no leader for a while: others may
// have one. This project's clients find that out by themselves, see Ping.
func (s *Service) whileCutOff(ctx context.Context, lose func()) {
	for without := 0; without < 2; without++ {
		if !s.clock.Sleep(ctx, patience/2) {
			return
		}
		if s.hasLeader() {
			without = -1
		}
	}
	lose()
}

func (s *Service) hasLeader() bool {
	name, _ := s.cfg.Leader()
	return name != ""
}

// explain corrects a detail by what only the service knows: why the call's
// context ended, and where the leader is. ended is the error of the caller's own context.
func (s *Service) explain(ended error, call context.Context, detail *pb.ErrorDetail) {
	_, unsettled := detail.Details[failure.DetailOutcome]
	switch {
	case detail.Code == pb.ErrorCode_NOT_LEADER:
		s.pointToLeader(detail)
	case call.Err() == nil || !unsettled || inBand(detail):
	case errors.Is(ended, context.DeadlineExceeded):
		detail.Code = pb.ErrorCode_TIMEOUT
		detail.Message = client.ErrTimeout.Error() + ": the deadline of the call has passed"
	case ended == nil:
		why := "the member is closing"
		if s.leaving.Err() == nil {
			why = "the member has lost the cluster"
		}
		detail.Code = pb.ErrorCode_UNAVAILABLE
		detail.Message = client.ErrUnavailable.Error() + ": " + why + "; retry the same call at another member to keep its queue position"
	}
}

// pointToLeader names the leader in a NOT_LEADER: clients go where it says, so
// that it says nothing rather than something wrong.
func (s *Service) pointToLeader(detail *pb.ErrorDetail) {
	name, address := s.cfg.Leader()
	delete(detail.Details, "leader_id")
	delete(detail.Details, "leader_address")
	if name != "" {
		detail.Details["leader_id"] = name
	}
	if address != "" {
		detail.Details["leader_address"] = address
	}
}
