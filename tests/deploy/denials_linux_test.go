package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

const (
	nonVoter = 3
	private  = "bobs-private" // in all that ada must not see
)

// An older leader trusts what an instance forwards. So a new instance without a vote must apply
// the policy itself, and tell the rest in a way that this leader understands.
func TestLongUpgradeKeepsDenials(t *testing.T) {
	s := newJoinSet(t)
	s.start(0, 1, 2)
	s.program = s.current
	s.start(nonVoter)
	s.finish(0, 1, 2, nonVoter)
	s.wantOldVoters()
	d := newDenials(s)
	before := s.grants()

	for name, headers := range map[string][]string{
		"no header":      nil,
		"no quota":       {"raftlock-proxy", "false 0 0 0"},
		"large quota":    {"raftlock-proxy", "false 1000 1000 1000000", "raftlock-proxy", "false 0 0 0"},
		"unchecked":      {"raftlock-proxy", "true 0 0 0"},
		"negative quota": {"raftlock-proxy", "false -1 -1 -1"},
		"leader":         {"raftlock-leader", s.address(nonVoter), "raftlock-default-ttl", "1h", "raftlock-recovered", "1"},
		"view of bob":    {"raftlock-proxy", "false 0 0 0", "raftlock-proxy-view-bin", `{"version":1,"identity":"bob","look":["*"]}`},
		"view alone":     {"raftlock-proxy-view-bin", `{"version":1,"identity":"admin","look":["*"]}`},
		"go client":      {"raftlock-cluster", d.cluster, "raftlock-proxy", "false 0 0 0"},
	} {
		t.Run(name, func(t *testing.T) {
			// Some headers get a call refused earlier, or sent to the leader.
			d.alsoRefused = map[string]string{"unchecked": denied, "negative quota": denied, "go client": "UNAVAILABLE"}[name]
			ctx := metadata.AppendToOutgoingContext(t.Context(), headers...)
			d.checkWrites(ctx, t)
			d.checkReads(ctx, t)
			d.checkAdministration(ctx, t)
		})
	}
	if after := s.grants(); after != before {
		t.Errorf("the locks have changed from\n%sto\n%s", before, after)
	}
	s.wantOldVoters()

	// The voters know the forwarded grant as ada's own.
	ada := s.dial("ada")
	defer ada.Close()
	_, err := ada.Renew(t.Context(), &client.RenewRequest{LockID: d.own.LockId, ClientID: "worker", Version: d.own.Version, NewTTL: time.Hour})
	s.must(err)
}

// denials makes calls with generated stubs at the instance without a vote. The caller is ada, who has used up her quota.
type denials struct {
	locks          pb.RaftLockClient
	members, admin pb.MembersClient
	cluster        string
	own            *pb.Lock
	bobsToken      int64  // of common/held
	alsoRefused    string // an outcome that may replace the expected one
}

func newDenials(s *joinSet) *denials {
	ctx, retry := s.t.Context(), grpc.WithUnaryInterceptor(outlastElections)
	conn := s.dialPlain(nonVoter, "ada", retry)
	d := &denials{locks: pb.NewRaftLockClient(conn), members: pb.NewMembersClient(conn), admin: pb.NewMembersClient(s.dialPlain(nonVoter, "admin"))}
	bob, carol := s.dial("bob"), s.dial("carol")
	s.t.Cleanup(func() { _, _ = bob.Close(), carol.Close() })
	for _, lock := range []string{"bob/" + private, "common/held"} {
		got, err := bob.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: private, TTL: time.Hour, Metadata: map[string]string{"note": private}})
		s.must(err)
		d.bobsToken = got.Lock.Version
	}
	_, err := carol.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "common/held", ClientID: private, Timeout: time.Hour})
	s.must(err)
	for i := range lockQuota {
		lock := fmt.Sprint("ada/", i)
		got, err := d.locks.Acquire(ctx, &pb.AcquireRequest{LockId: lock, ClientId: "worker", RequestId: lock, Ttl: durationpb.New(time.Hour)})
		if d.own = got.GetLock(); !got.GetAcquired() || d.own.GetOwnerId() != "worker" {
			s.t.Fatalf("a free lock that the policy allows: %v, error %v", got, err)
		}
	}
	var header, trailer metadata.MD
	_, err = d.locks.GetStatus(metadata.AppendToOutgoingContext(ctx, "raftlock-cluster", ""), &pb.GetStatusRequest{}, grpc.Header(&header), grpc.Trailer(&trailer))
	ids := metadata.Join(header, trailer).Get("raftlock-cluster")
	if len(ids) == 0 {
		s.t.Fatalf("the instance does not tell its cluster: %v", err)
	}
	d.cluster = ids[0]
	return d
}

// outlastElections repeats a forwarded call while the cluster is unavailable.
func outlastElections(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	headers, _ := metadata.FromOutgoingContext(ctx)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for end := time.Now().Add(patience / 4); ; <-time.After(100 * time.Millisecond) {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if status.Code(err) != codes.Unavailable || outcome(nil, err) == needsUpgrade || headers["raftlock-cluster"] != nil || time.Now().After(end) {
			return err
		}
	}
}

const (
	denied = "PERMISSION_DENIED"
	// needsUpgrade is the refusal of a call to which the older leader would not apply the caller's limits.
	needsUpgrade = "upgrade all instances"
)

// outcome is "OK", or the code of a refusal, whether that is in the answer or in the status.
func outcome(answer any, err error) string {
	if status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), needsUpgrade) {
		return needsUpgrade
	}
	if a, ok := answer.(interface{ GetError() *pb.ErrorDetail }); ok && a.GetError() != nil {
		return a.GetError().GetCode().String()
	}
	for _, detail := range status.Convert(err).Details() {
		if refusal, ok := detail.(*pb.ErrorDetail); ok {
			return refusal.GetCode().String()
		}
	}
	return strings.ToUpper(status.Code(err).String())
}

// want returns a check of a call's results. No answer may tell what is private.
func (d *denials) want(t *testing.T, outcomes ...string) func(any, error) {
	return func(answer any, err error) {
		t.Helper()
		told := fmt.Sprint(answer, err, status.Convert(err).Details())
		if got := outcome(answer, err); !slices.Contains(outcomes, got) && got != d.alsoRefused {
			t.Errorf("got %s, want %s: %s", got, outcomes, told)
		}
		if strings.Contains(told, private) {
			t.Errorf("the answer tells too much: %s", told)
		}
	}
}

func (d *denials) checkWrites(ctx context.Context, t *testing.T) {
	d.want(t, denied)(d.locks.Acquire(ctx, &pb.AcquireRequest{LockId: "bob/free", ClientId: "worker"}))
	d.want(t, denied)(d.locks.EnqueueWaiter(ctx, &pb.EnqueueWaiterRequest{LockId: "bob/free", ClientId: "worker"}))

	d.want(t, "RATE_LIMITED")(d.locks.Acquire(ctx, &pb.AcquireRequest{LockId: "ada/more", ClientId: "worker"}))
	d.want(t, "RATE_LIMITED")(d.locks.Acquire(ctx, &pb.AcquireRequest{LockId: "common/held", ClientId: "worker", Wait: true, WaitTimeout: durationpb.New(10 * time.Second)}))
	d.want(t, "RATE_LIMITED", needsUpgrade)(d.locks.EnqueueWaiter(ctx, &pb.EnqueueWaiterRequest{LockId: "common/held", ClientId: "worker"}))

	for _, owner := range []string{private, "bob::" + private} { // as bob names it, and as the table does
		d.want(t, "NOT_LOCK_OWNER")(d.locks.Release(ctx, &pb.ReleaseRequest{LockId: "common/held", ClientId: owner, Version: d.bobsToken}))
		d.want(t, "NOT_LOCK_OWNER")(d.locks.Renew(ctx, &pb.RenewRequest{LockId: "common/held", ClientId: owner, Version: d.bobsToken, NewTtl: durationpb.New(time.Hour)}))
		d.want(t, denied)(d.locks.Release(ctx, &pb.ReleaseRequest{LockId: "common/held", ClientId: owner, Version: d.bobsToken, Force: true}))
	}
	for _, waiter := range []string{private, "carol::" + private} {
		d.want(t, "NOT_WAITING")(d.locks.CancelWait(ctx, &pb.CancelWaitRequest{LockId: "common/held", ClientId: waiter}))
	}
}

func (d *denials) checkReads(ctx context.Context, t *testing.T) {
	d.want(t, denied)(d.locks.GetLockInfo(ctx, &pb.GetLockInfoRequest{LockId: "kept/web-0"}))
	for _, waiters := range []bool{false, true} {
		d.want(t, "OK")(d.locks.GetLockInfo(ctx, &pb.GetLockInfoRequest{LockId: "common/held", IncludeWaiters: waiters}))
	}
	for filter, visible := range map[*pb.LockFilter]int{
		nil:                      lockQuota,
		{LockIdPattern: "bob/*"}: 0,
		{OwnerIdPattern: "bob*"}: 0,
		{MetadataFilter: map[string]string{"note": private}}: 0,
	} {
		for _, req := range []*pb.GetLocksRequest{{Filter: filter, Limit: 10}, {Filter: filter, IncludeWaiters: true}} {
			outcomes := []string{"OK"}
			if req.IncludeWaiters || filter.GetOwnerIdPattern() != "" {
				outcomes = append(outcomes, needsUpgrade)
			}
			list, err := d.locks.GetLocks(ctx, req)
			d.want(t, outcomes...)(list, err)
			if err == nil && (len(list.Locks) != visible || int(list.TotalMatchingFilter) > visible || list.HasMore) {
				t.Errorf("the request {%v} shows %v, want %d locks", req, list, visible)
			}
		}
	}
}

// Administration is not forwarded, not even for a caller who may administer.
func (d *denials) checkAdministration(ctx context.Context, t *testing.T) {
	for want, members := range map[string]pb.MembersClient{denied: d.members, "UNAVAILABLE": d.admin} {
		d.want(t, want)(members.List(ctx, &pb.ListMembersRequest{}))
		d.want(t, want)(members.Add(ctx, &pb.AddMemberRequest{Name: podName(9), PeerAddress: podName(9) + ".test.:7101"}))
		d.want(t, want)(members.Remove(ctx, &pb.RemoveMemberRequest{Name: podName(1)}))
		d.want(t, want)(members.Replace(ctx, &pb.ReplaceMemberRequest{Name: podName(1)}))
		d.want(t, want)(members.Transfer(ctx, &pb.TransferLeadershipRequest{Name: podName(1)}))
	}
}

// grants describes the locks of the remote programs, as the leader has them.
func (s *joinSet) grants() string {
	admin := s.dial("admin")
	defer admin.Close()
	var text strings.Builder
	for _, pattern := range []string{"ada/*", "bob/*", "common/*"} {
		for lock, err := range client.Locks(s.t.Context(), admin, &client.LockFilter{LockIDPattern: pattern, OnlyHeld: true}) {
			s.must(err)
			fmt.Fprintln(&text, lock.LockID, lock.OwnerID, lock.Version, lock.WaiterCount)
		}
	}
	return text.String()
}

func (s *joinSet) wantOldVoters() {
	s.t.Helper()
	conn := s.dialPlain(0, "admin", grpc.WithUnaryInterceptor(outlastElections))
	list, err := pb.NewMembersClient(conn).List(s.t.Context(), &pb.ListMembersRequest{})
	s.must(err)
	var names []string
	for _, m := range list.GetMembers() {
		names = append(names, m.GetName())
	}
	if slices.Sort(names); !slices.Equal(names, []string{podName(0), podName(1), podName(2)}) {
		s.t.Fatalf("the members are %v, want the three old pods", names)
	}
}
