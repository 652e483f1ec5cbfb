package guard

import (
	"context"
	"crypto/tls"
	"strings"

	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// rule says who may call a method.
type rule struct {
	// verbs: the caller needs one of them. None: every identity that is known may call.
	verbs []access.Verb
	// kind is the allowance that the call counts against.
	kind callKind
}

// callKind says which calls share an allowance. Each acquire can bring a release or a
// cancel, so these must not share one with renewals. A client pings on its own, while calls wait.
type callKind uint8

const (
	otherCalls callKind = iota
	renewals
	releases
	cancels
	pings
	reports
	callKinds
)

func needs(verbs ...access.Verb) rule { return rule{verbs: verbs} }

func ownGrant(kind callKind) rule { return rule{verbs: []access.Verb{access.Lock}, kind: kind} }

var (
	known  = rule{}
	forced = rule{verbs: []access.Verb{access.Force}, kind: releases}
)

// rules has every method that a member serves to clients.
var rules = map[string]rule{
	pb.RaftLock_Acquire_FullMethodName:       needs(access.Lock),
	pb.RaftLock_EnqueueWaiter_FullMethodName: needs(access.Lock),
	pb.RaftLock_Release_FullMethodName:       ownGrant(releases),
	pb.RaftLock_Renew_FullMethodName:         ownGrant(renewals),
	pb.RaftLock_CancelWait_FullMethodName:    ownGrant(cancels),

	// A client that has waited reads how long its grant lasts, so Lock is enough. Without
	// Look, the answer shows nobody else.
	pb.RaftLock_GetLockInfo_FullMethodName:      needs(access.Look, access.Lock),
	pb.RaftLock_GetBackoffAdvice_FullMethodName: needs(access.Look, access.Lock),

	// These answers are filtered.
	pb.RaftLock_GetLocks_FullMethodName:  known,
	pb.RaftLock_GetStatus_FullMethodName: known,
	pb.RaftLock_Health_FullMethodName:    known,

	pb.Diagnostics_GetHistory_FullMethodName: known,
	// A report counts only for the caller's own waits and grants. Like a ping, a client sends it on its own.
	pb.Diagnostics_Report_FullMethodName: {kind: reports},

	pb.Members_List_FullMethodName:     needs(access.Administer),
	pb.Members_Add_FullMethodName:      needs(access.Administer),
	pb.Members_Remove_FullMethodName:   needs(access.Administer),
	pb.Members_Replace_FullMethodName:  needs(access.Administer),
	pb.Members_Transfer_FullMethodName: needs(access.Administer),

	// Only an instance's local socket has this one, for backups and recoveries.
	"/raftlock.Local1/Operate": needs(access.Administer),

	// Each call on the stream is admitted as the unary call that it stands for.
	pb.Calls_Open_FullMethodName: known,

	// These tell nothing about locks.
	pb.RaftLock_Ping_FullMethodName:                                  {kind: pings},
	pb.Discovery_WatchVoters_FullMethodName:                          {kind: pings},
	healthpb.Health_Check_FullMethodName:                             known,
	healthpb.Health_List_FullMethodName:                              known,
	healthpb.Health_Watch_FullMethodName:                             known,
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      known,
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": known,
}

// Call is what a gate decides about.
type Call struct {
	access.Call
	Force   bool // a Release of somebody else's grant
	grpc    bool // its request is as the caller has sent it
	metrics bool // it reads the counts over all locks
	counted bool // an earlier call has counted for it in calls_per_second

	proxied backend.Restriction
}

func (c *Call) rule() (r rule, ok bool) {
	if c.Force && c.Method == pb.RaftLock_Release_FullMethodName {
		return forced, true
	}
	if c.Lock != "" && c.Method == pb.RaftLock_GetLocks_FullMethodName {
		return needs(access.Look), true // an empty list would say that this lock is free
	}
	r, ok = rules[c.Method]
	return r, ok
}

// lockRequest is a generated message that names a lock.
type lockRequest interface{ GetLockId() string }

// CallOf describes a gRPC call. request is nil if it has none, or a broken one.
func CallOf(ctx context.Context, method string, request any) Call {
	call := Call{Call: access.Call{Method: method}, grpc: true, proxied: backend.RestrictionOf(ctx)}
	if named, ok := request.(lockRequest); ok {
		call.Lock = named.GetLockId()
	}
	if release, ok := request.(*pb.ReleaseRequest); ok {
		call.Force = release.GetForce()
	}
	if list, ok := request.(*pb.GetLocksRequest); ok && !strings.ContainsAny(list.GetFilter().GetLockIdPattern(), "*?") {
		call.Lock = list.GetFilter().GetLockIdPattern()
	}
	from, ok := peer.FromContext(ctx)
	if !ok {
		return call
	}
	if from.Addr != nil {
		call.From = connlimit.ClientAddr(from.Addr).String()
	}
	if info, ok := from.AuthInfo.(credentials.TLSInfo); ok {
		call.SetTLS(&info.State)
	}
	return call
}

// SetTLS takes the caller's certificate from a connection, if TLS has verified it. state
// may be nil.
func (c *Call) SetTLS(state *tls.ConnectionState) {
	if state != nil && len(state.VerifiedChains) > 0 {
		c.Certificate = state.VerifiedChains[0][0]
	}
}
