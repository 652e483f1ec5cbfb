package embed_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/pb"
)

func TestPermissionsOfEveryMethod(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{
		"billing": {"lock": ["report", "invoices/*"]},
		"auditor": {"look": ["report", "payroll"]},
		"oncall":  {"force": ["invoices/*"], "administer": true}
	}`)
	// A column for each identity; the policy does not name the last one. In a column, a
	// letter for each lock that the call is allowed for.
	identities, locks := []string{"billing", "auditor", "oncall", "stranger"}, []string{"report", "invoices/7", "payroll"}
	table := map[string]string{
		"RaftLock/Acquire":          "ri- --- --- ---",
		"RaftLock/Renew":            "ri- --- --- ---",
		"RaftLock/Release":          "ri- --- --- ---",
		"RaftLock/Release force":    "--- --- -i- ---",
		"RaftLock/EnqueueWaiter":    "ri- --- --- ---",
		"RaftLock/CancelWait":       "ri- --- --- ---",
		"RaftLock/GetLockInfo":      "ri- r-p -i- ---",
		"RaftLock/GetBackoffAdvice": "ri- r-p -i- ---",
		"RaftLock/GetLocks":         "rip rip rip ---",
		"RaftLock/GetLocks one":     "--- r-p -i- ---",
		"RaftLock/GetStatus":        "rip rip rip ---",
		"RaftLock/Health":           "rip rip rip ---",
		"RaftLock/Ping":             "rip rip rip ---",
		"Calls/Acquire":             "ri- --- --- ---", // on the stream
		"Calls/Renew":               "ri- --- --- ---",
		"Calls/Release":             "ri- --- --- ---",
		"Members/List":              "--- --- rip ---",
		"Members/Add":               "--- --- rip ---",
		"Members/Remove":            "--- --- rip ---",
		"Members/Replace":           "--- --- rip ---",
		"Members/Transfer":          "--- --- rip ---",
	}
	if methods := len(pb.RaftLock_ServiceDesc.Methods) + len(pb.Members_ServiceDesc.Methods); len(table) != methods+2+3 {
		t.Errorf("the table has %d rows for %d methods", len(table), methods)
	}
	var conns []*grpc.ClientConn
	for _, identity := range identities {
		conns = append(conns, g.conn(identity, "n1"))
	}
	for row, want := range table {
		var got strings.Builder
		for _, conn := range conns {
			for _, lock := range locks {
				if !allowed(t, conn, row, lock) {
					lock = "-"
				}
				got.WriteString(lock[:1])
			}
			got.WriteString(" ")
		}
		if strings.TrimSpace(got.String()) != want {
			t.Errorf("%s: allowed are %q, want %q", row, got.String(), want)
		}
	}
	for _, words := range [][]string{
		{"refused", "identity=billing", "from=127.0.0.1:", "RaftLock/Acquire", "lock=payroll", "lacks the permission"},
		{"refused", "identity=stranger", "the policy does not name"},
		{"msg=members", "identity=oncall", "Members/Remove", "member=nobody", "result=asked"},
		{"msg=members", "identity=oncall", "Members/Add", "member=nobody", "result=failed"},
	} {
		if !g.audit.says(words...) {
			t.Errorf("no line of the audit log has %q", words)
		}
	}
}

// allowed makes the call of a row, and reports whether the member admits it.
func allowed(t *testing.T, conn *grpc.ClientConn, row, lock string) bool {
	if method, ok := strings.CutPrefix(row, "Calls/"); ok {
		return allowedOnStream(t, conn, method, lock)
	}
	method, _, _ := strings.Cut(row, " ")
	err := conn.Invoke(t.Context(), "/raftlock."+method, requestFor(row, lock), new(emptypb.Empty), grpc.WaitForReady(true))
	return status.Code(err) != codes.PermissionDenied
}

// requestFor makes a request that names the lock, if the method takes one.
func requestFor(method, lock string) proto.Message {
	switch method {
	case "RaftLock/GetLocks", "RaftLock/GetStatus", "RaftLock/Health", "RaftLock/Ping":
		return new(emptypb.Empty)
	case "RaftLock/GetLocks one":
		return &pb.GetLocksRequest{Filter: &pb.LockFilter{LockIdPattern: lock}}
	case "RaftLock/Release", "RaftLock/Release force":
		return &pb.ReleaseRequest{LockId: lock, ClientId: "c", Version: 1, Force: strings.HasSuffix(method, "force")}
	}
	if strings.HasPrefix(method, "Members/") {
		return &pb.RemoveMemberRequest{Name: "nobody"} // all have the name in their first field
	}
	return &pb.CancelWaitRequest{LockId: lock} // likewise the lock; without a ClientID nothing changes
}

// The period of a job is over, but its record stands, as after a downtime. Another identity
// cannot replace that record. If it ran the job, each of its instances would.
func TestOnceWithTheRecordOfAnotherIdentity(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "look": ["*"]}}`)
	ctx, ada, inProcess := t.Context(), g.dial("ada", "n1"), g.members["n1"].Client()
	_, err := inProcess.Acquire(ctx, &client.AcquireRequest{
		LockID: "job:done", ClientID: "member", TTL: longTTL, Metadata: map[string]string{"once_until": "2000-01-01T00:00:00.000Z"},
	})
	g.must(err)
	runs := 0
	job := func(context.Context, int64) error { runs++; return nil }
	for range 2 {
		if ran, err := client.Once(ctx, ada, "job", time.Hour, job); ran || !errors.Is(err, client.ErrNotLockOwner) {
			t.Errorf("Once of another identity returns %v, %v", ran, err)
		}
	}
	for _, locks := range []client.Client{inProcess, ada} {
		_, err := client.Once(ctx, locks, "job", time.Hour, job)
		g.must(err)
	}
	if runs != 1 {
		t.Errorf("the job has run %d times", runs)
	}
}

// A ClientID with "::" is shown with its identity, also to that identity.
func TestOnceWithARecordWhoseClientIDHasTheSeparator(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "look": ["*"]}}`)
	ctx, ada := t.Context(), g.dial("ada", "n1")
	record := func(context.Context, int64) error {
		_, err := ada.Acquire(ctx, &client.AcquireRequest{
			LockID: "job:done", ClientID: "fd00::1", TTL: longTTL, Metadata: map[string]string{"once_until": "2000-01-01T00:00:00.000Z"},
		})
		return err
	}
	g.must(record(ctx, 0))
	for _, want := range []bool{true, false} { // the run meets a second outdated record
		if ran, err := client.Once(ctx, ada, "job", time.Hour, record); ran != want || err != nil {
			t.Errorf("Once returns %v, %v; want %v", ran, err, want)
		}
	}
}

// An owner that is shown with its identity can be too long for a ClientID.
func TestOnceWithARecordWhoseOwnerHasTheLongestName(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "look": ["*"]}}`)
	ctx, ada, inProcess := t.Context(), g.dial("ada", "n1"), g.members["n1"].Client()
	for job, owner := range map[string]struct {
		locks    client.Client
		clientID string
		next     error // of a call that finds the record
	}{
		"own":   {ada, "::" + strings.Repeat("x", 249), nil},
		"other": {inProcess, strings.Repeat("x", 256), client.ErrNotLockOwner},
		"both":  {inProcess, "b::::" + strings.Repeat("x", 251), client.ErrNotLockOwner}, // also too long without "b::"
	} {
		record := func(job string) error {
			_, err := owner.locks.Acquire(ctx, &client.AcquireRequest{
				LockID: job + ":done", ClientID: owner.clientID, TTL: longTTL, Metadata: map[string]string{"once_until": "2000-01-01T00:00:00.000Z"},
			})
			return err
		}
		g.must(record(job))
		ran, err := client.Once(ctx, ada, job, time.Hour, func(context.Context, int64) error { return nil })
		if ran != (owner.next == nil) || !errors.Is(err, owner.next) {
			t.Errorf("%s record before the run: Once returns %v, %v", job, ran, err)
		}
		ran, err = client.Once(ctx, ada, job+"-late", time.Hour, func(context.Context, int64) error { return record(job + "-late") })
		if !ran || err != nil {
			t.Errorf("%s record during the run: Once returns %v, %v", job, ran, err)
		}
	}
}

// Two identities may take the same lock. One knows the other's ClientID, RequestID and token.
func TestNobodyActsForAnotherIdentity(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 3, `{"ada": {"lock": ["*"]}, "eve": {"lock": ["*"], "look": ["*"]}}`)
	ctx, ada := t.Context(), g.dial("ada", "n1")
	held := g.take(ada, "a", "web")
	g.enqueue(ada, "a", "next")
	inProcess := acquire(t, g.members["n1"], "b", "web")
	if held.OwnerID != "web" {
		t.Errorf("ada's grant has the owner %q", held.OwnerID)
	}

	attack := func(eve client.Client) {
		for lock, token := range map[string]int64{"a": held.Version, "b": inProcess} {
			for _, id := range []string{"web", "ada::web", "::web", "::ada::web"} {
				wantError(t, "release as "+id, errorOf(eve.Release(ctx, &client.ReleaseRequest{LockID: lock, ClientID: id, Version: token})), client.ErrNotLockOwner)
				wantError(t, "renew as "+id, errorOf(eve.Renew(ctx, &client.RenewRequest{LockID: lock, ClientID: id, Version: token, NewTTL: time.Hour})), client.ErrNotLockOwner)
				wantError(t, "take over as "+id, errorOf(eve.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: id})), client.ErrLockHeld)
			}
		}
		if errorOf(eve.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "web", RequestID: "r"})) == nil {
			t.Error("eve gets the grant by its RequestID")
		}
		g.must(errorOf(eve.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "web", RequestID: "r"})))
		_, _ = eve.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "next"}) // the queue below tells
		wantError(t, "force", errorOf(eve.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "ada::web", Version: held.Version, Force: true})), client.ErrPermissionDenied)
		if info := g.look(eve, "a"); info.OwnerID != "ada::web" || info.Version != held.Version || info.WaiterCount != 1 || info.WaitersInfo[0].ClientID != "ada::next" {
			t.Errorf("after the attack the lock is %+v", info)
		}
	}
	attack(g.dial("eve", "n2"))
	closeAll(t, g.members)
	g.members = g.start(names(3)...)
	attack(g.dial("eve", "n3"))

	ada = g.dial("ada", "n2")
	if again := g.take(ada, "a", "web"); again.Version != held.Version {
		t.Errorf("ada's repeated call gets token %d, not %d", again.Version, held.Version)
	}
	g.must(errorOf(ada.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "web", Version: held.Version})))
	if info := g.look(ada, "a"); info.OwnerID != "next" {
		t.Errorf("after the release the owner is %q", info.OwnerID)
	}
}

func TestForceIsAudited(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}, "oncall": {"lock": ["*"], "force": ["*"]}}`)
	oncall := g.dial("oncall", "n1")
	g.take(g.dial("ada", "n1"), "foreign", "web")
	g.take(oncall, "own", "web")
	acquire(t, g.members["n1"], "in-process", "web")
	for lock, holder := range map[string]string{"foreign": "ada::web", "own": "oncall::web", "in-process": "web"} {
		info := g.look(oncall, lock)
		g.must(errorOf(oncall.Release(t.Context(), &client.ReleaseRequest{
			LockID: lock, ClientID: info.OwnerID, Version: info.Version, Force: true, Reason: "it hangs",
		})))
		words := []string{"msg=force identity=oncall from=127.0.0.1:", fmt.Sprintf(`lock=%s holder=%s token=%d reason="it hangs" result=done`, lock, holder, info.Version)}
		if owner := g.look(oncall, lock).OwnerID; owner != "" || !g.audit.says(words...) {
			t.Errorf("%s has the owner %q; the audit log:\n%s", lock, owner, g.audit)
		}
	}
}

func TestListsShowOnlyWhatMayBeSeen(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "look": ["b*", "d"]}, "bob": {"lock": ["*"]}}`)
	ada, bob := g.dial("ada", "n1"), g.dial("bob", "n1")
	for _, lock := range []string{"a", "b1", "c", "d", "e"} {
		g.take(bob, lock, "web")
	}
	g.take(ada, "b2", "web")
	for want, req := range map[string]client.GetLocksRequest{
		"b1 b2 d of 3":     {},
		"b1 b2 of 3, more": {Limit: 2},
		"d of 3":           {Limit: 1, StartAfter: "b2"},
		"b2 d of 3":        {Limit: 2, Offset: 1},
		" of 0":            {Filter: &client.LockFilter{LockIDPattern: "c*"}},
		"b2 of 1":          {Filter: &client.LockFilter{OwnerIDPattern: "web"}},
		"b1 d of 2":        {Filter: &client.LockFilter{OwnerIDPattern: "bob::*"}},
		"b1 of 3, more":    {Limit: 1, Filter: &client.LockFilter{MetadataFilter: map[string]string{"of": "web"}}},
	} {
		page, err := ada.GetLocks(t.Context(), &req)
		g.must(err)
		var ids []string
		for _, info := range page.Locks {
			ids = append(ids, info.LockID)
		}
		got := fmt.Sprint(strings.Join(ids, " "), " of ", page.TotalMatching)
		if page.HasMore {
			got += ", more"
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWatchesShowOnlyWhatMayBeSeen(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"look": ["open*"]}, "bob": {"lock": ["*"]}}`)
	ada, bob := g.dial("ada", "n1"), g.dial("bob", "n1")
	g.take(bob, "open1", "web")
	g.take(bob, "secret1", "web")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, err := range client.Watch(ctx, ada, "secret1") { // it must not look free
		wantError(t, "the watch of a hidden lock", err, client.ErrPermissionDenied)
	}
	var seen []string
	for lock, err := range client.Watch(ctx, ada, "*") {
		g.must(err)
		if seen = append(seen, lock.LockID+" "+lock.OwnerID); len(seen) == 2 {
			break
		}
		g.take(bob, "secret2", "web")
		g.take(bob, "open2", "web")
	}
	if want := []string{"open1 bob::web", "open2 bob::web"}; !slices.Equal(seen, want) {
		t.Errorf("ada sees %q", seen)
	}

	// A call that waits is answered by the rights that the caller has at its end.
	page, err := ada.GetLocks(ctx, &client.GetLocksRequest{})
	g.must(err)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		page, err = ada.GetLocks(ctx, &client.GetLocksRequest{After: page.Revision, Wait: time.Minute})
	})
	eventually(t, "the call has arrived", func() bool {
		return slices.ContainsFunc(g.members["n1"].Metrics(ctx).RPCs, func(rpc metrics.RPC) bool {
			return rpc.Method == "GetLocks" && rpc.Started > rpc.Handled["OK"]+rpc.Handled["PermissionDenied"]
		})
	})
	g.setPolicy(`{"ada": {"look": ["secret3"]}, "bob": {"lock": ["*"]}}`)
	g.take(bob, "open3", "web")
	g.take(bob, "secret3", "web")
	waiting.Wait()
	g.must(err)
	if slices.ContainsFunc(page.Locks, func(lock *client.LockInfo) bool { return lock.LockID != "secret3" }) {
		t.Errorf("after the change ada is shown %+v", page.Locks[0])
	}
}

func TestWantedTellsOnlyWhatMayBeSeen(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"billing": {"lock": ["*"], "look": ["open"]}, "other": {"lock": ["*"]}}`)
	billing, other := g.dial("billing", "n1"), g.dial("other", "n1")
	holds := map[string]*client.Held{}
	for _, lock := range []string{"hidden", "open"} {
		held, err := client.Hold(t.Context(), billing, lock, client.WithTTL(time.Hour))
		g.must(err)
		defer held.Release(t.Context())
		holds[lock] = held
		held.Wanted()
		g.enqueue(other, lock, "waiter")
	}
	eventually(t, "the holder hears of the waiter", func() bool { return isClosed(holds["open"].Wanted()) })
	if isClosed(holds["hidden"].Wanted()) {
		t.Error("the holder hears of a waiter that it may not see")
	}
	tokens := make([]int64, 4000) // as many as a call may have
	for i := range tokens {
		tokens[i] = holds["hidden"].Token() + int64(i)*1000
	}
	res, err := billing.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{Wanted: tokens}, Wait: time.Millisecond})
	g.must(err)
	if len(res.Locks) != 0 || res.TotalMatching != 0 || !res.ByTokens {
		t.Errorf("the list of a hidden lock is %+v", res)
	}
}

func TestMutexThatMayNotLookGivesItsGrantBack(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"billing": {"lock": ["*"]}, "other": {"lock": ["*"]}}`)
	set := mutex.New(g.dial("billing", "n1"), mutex.Keep(time.Hour))
	defer set.Close(t.Context())
	nothing := func(context.Context, int64) error { return nil }
	g.must(set.Do(t.Context(), "a", nothing))
	g.must(client.Do(t.Context(), g.dial("other", "n1"), "a", nothing, client.WithWait(30*time.Second)))
}

func TestAnswersHideOtherIdentities(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}, "bob": {"lock": ["*"], "look": ["*"]}, "oncall": {"administer": true}}`)
	ctx, ada, bob := t.Context(), g.dial("ada", "n1"), g.dial("bob", "n1")
	g.take(bob, "a", "secret-holder")
	g.enqueue(bob, "a", "secret-waiter")
	g.enqueue(ada, "a", "web")

	info := g.look(ada, "a")
	if info.OwnerID != "(hidden)" || len(info.Metadata) > 0 || info.WaiterCount != 1 || len(info.WaitersInfo) != 1 || info.WaitersInfo[0].ClientID != "web" {
		t.Errorf("ada sees %+v", info)
	}
	raw := pb.NewRaftLockClient(g.conn("ada", "n1"))
	for _, answer := range []string{
		fmt.Sprint(raw.GetLockInfo(ctx, &pb.GetLockInfoRequest{LockId: "a", IncludeWaiters: true})),
		fmt.Sprint(raw.GetLocks(ctx, &pb.GetLocksRequest{IncludeWaiters: true})),
		fmt.Sprint(raw.Acquire(ctx, &pb.AcquireRequest{LockId: "a", ClientId: "c"})),
		fmt.Sprint(ada.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "c", Wait: true, WaitTimeout: time.Millisecond})),
	} {
		if strings.Contains(answer, "secret") || strings.Contains(answer, "bob") {
			t.Errorf("ada is told %s", answer)
		}
	}
	g.take(ada, "b", "web")
	_, err := bob.Acquire(ctx, &client.AcquireRequest{LockID: "b", ClientID: "c"})
	if refused, ok := errors.AsType[*client.ClientError](err); !ok || refused.Details["owner_id"] != "ada::web" {
		t.Errorf("bob may look, and is told %v", err)
	}

	for identity, want := range map[string][]bool{"ada": {false, false, false, false}, "bob": {true, true, true, false}, "oncall": {true, true, true, true}} {
		locks := g.dial(identity, "n1")
		status, err := locks.GetStatus(ctx, &client.GetStatusRequest{})
		g.must(err)
		health, err := locks.Health(ctx, &client.HealthRequest{})
		g.must(err)
		counts := status.LockStats != nil && status.LockStats.ActiveLocksCount > 0
		if got := []bool{counts, status.Health.CurrentActiveLocks > 0, health.CurrentTotalWaiters > 0, status.RaftStatus.CommitIndex > 0}; !slices.Equal(got, want) {
			t.Errorf("%s sees counts and the log's index: %v, want %v", identity, got, want)
		}
	}
}

func TestHoldersOfASharedLockAreFiltered(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}, "bob": {"lock": ["*"], "look": ["*"]}}`)
	ada, bob := g.dial("ada", "n1"), g.dial("bob", "n1")
	var tokens []int64
	for _, locks := range []client.Client{bob, ada} {
		got, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "web", RequestID: "r", TTL: longTTL, Limit: 2})
		g.must(err)
		tokens = append(tokens, got.Lock.Version)
	}
	wantError(t, "ada releases bob's share", errorOf(ada.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "web", Version: tokens[0]})), client.ErrNotLockOwner)
	for want, locks := range map[string]client.Client{"(hidden): web": ada, "web: web ada::web": bob} {
		info := g.look(locks, "a")
		got := info.OwnerID + ":"
		for _, h := range info.Holders {
			got += " " + h.ClientID
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	info, err := ada.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a", Version: tokens[0]})
	if err != nil || info.OwnerID != "(hidden)" {
		t.Errorf("asked by bob's token, ada sees %+v, %v", info, err)
	}
}

// The holders that a caller may not see must not take the room of its own grants.
func TestOwnShareIsListedBehindManyHiddenOnes(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}, "bob": {"lock": ["*"]}}`)
	ada, bob := g.dial("ada", "n1"), g.dial("bob", "n1")
	share := func(locks client.Client, name string, metadata map[string]string) {
		req := &client.AcquireRequest{LockID: "a", ClientID: name, RequestID: "r", TTL: longTTL, Limit: client.Unlimited, Metadata: metadata}
		if _, err := locks.Acquire(t.Context(), req); err != nil {
			t.Error(err)
		}
	}
	heavy := map[string]string{}
	for i := range 32 {
		heavy[fmt.Sprintf("%064d", i)] = strings.Repeat("x", 256)
	}
	var sharing sync.WaitGroup
	for i := range 300 { // more than 3 MiB
		sharing.Go(func() { share(bob, fmt.Sprint(i), heavy) })
	}
	sharing.Wait()
	share(ada, "web", nil)
	if holders := g.look(ada, "a").Holders; len(holders) != 1 || holders[0].ClientID != "web" {
		t.Errorf("ada sees %d holders, want her own share", len(holders))
	}
}

func TestPolicyChangesWhileCallsWait(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}, "bob": {"lock": ["*"]}, "probe": {}}`)
	m := g.members["n1"]
	token := acquire(t, m, "a", "holder")
	ended := map[string]chan error{"ada": make(chan error, 1), "bob": make(chan error, 1)}
	for i, identity := range []string{"ada", "bob"} {
		locks := g.dial(identity, "n1")
		go func() {
			ended[identity] <- errorOf(locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "web", RequestID: "r", Wait: true, TTL: longTTL}))
		}()
		eventually(t, identity+" waits", func() bool { return lockInfo(t, m, "a").WaiterCount == int32(i+1) })
	}
	watch, err := healthpb.NewHealthClient(g.conn("probe", "n1")).Watch(t.Context(), &healthpb.HealthCheckRequest{})
	g.must(err)
	g.must(errorOf(watch.Recv()))

	g.setPolicy(`{"ada": {"lock": ["b"]}, "bob": {"lock": ["a"]}}`)
	eventually(t, "ada's wait ends", func() bool { return len(ended["ada"]) > 0 })
	wantError(t, "ada's wait", <-ended["ada"], client.ErrPermissionDenied)
	for err == nil {
		_, err = watch.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("the stream of an identity that was removed ends with %v", err)
	}
	release(t, m, "a", "holder", token)
	wantError(t, "bob's wait", <-ended["bob"], nil)
}

func TestConnectionsOfAnIdentityAreLimited(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"limits": {"connections": 2}}, "bob": {"limits": {"connections": 1}}}`)
	ping := func(conn *grpc.ClientConn) codes.Code {
		return status.Code(errorOf(pb.NewRaftLockClient(conn).Ping(t.Context(), &pb.PingRequest{}, grpc.WaitForReady(true))))
	}
	first, third := g.conn("ada", "n1"), g.conn("ada", "n1")
	got := []codes.Code{ping(first), ping(g.conn("ada", "n1")), ping(third), ping(first), ping(g.conn("bob", "n1"))}
	if want := []codes.Code{codes.OK, codes.OK, codes.ResourceExhausted, codes.OK, codes.OK}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	g.must(first.Close())
	eventually(t, "a closed connection makes room", func() bool { return ping(third) == codes.OK })
}

func TestReleasesMayOpenAsManyConnectionsAgain(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"connections": 2}}}`)
	var refused []bool
	for range 5 {
		req := &pb.ReleaseRequest{LockId: "a", ClientId: "web", Version: 1}
		_, err := pb.NewRaftLockClient(g.conn("ada", "n1")).Release(t.Context(), req, grpc.WaitForReady(true))
		refused = append(refused, status.Code(err) == codes.ResourceExhausted)
	}
	if want := []bool{false, false, false, false, true}; !slices.Equal(refused, want) {
		t.Errorf("refused: %v, want %v", refused, want)
	}
}

// After a leader change, a client's second connection may make the first call.
func TestLimitOfOneConnectionFitsAGoClient(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"connections": 1}}}`)
	ctx, holder := t.Context(), g.dial("ada", "n1")
	holder.SetRetryPolicy(client.RetryPolicy{})
	token := acquire(t, g.members["n1"], "a", "ada::holder")
	g.must(errorOf(holder.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "holder", Version: token, NewTTL: longTTL})))
	g.must(errorOf(holder.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})))
}

// After a leader change, holders may only renew at the new leader. A further client must not
// get a lock there if no place is left for its second connection.
func TestClientAtTheLimitOfConnectionsCanKeepItsLock(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"connections": 2}}}`)
	ctx, further := t.Context(), g.dial("ada", "n1")
	further.SetRetryPolicy(client.RetryPolicy{})
	token := acquire(t, g.members["n1"], "a", "ada::holder")
	for range 2 {
		g.must(errorOf(g.dial("ada", "n1").Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "holder", Version: token, NewTTL: longTTL})))
	}
	got, err := further.Acquire(ctx, &client.AcquireRequest{LockID: "b", ClientID: "web", TTL: longTTL})
	if errors.Is(err, client.ErrRateLimit) {
		return
	}
	g.must(err)
	if _, err := further.Renew(ctx, &client.RenewRequest{LockID: "b", ClientID: "web", Version: got.Lock.Version, NewTTL: longTTL}); err != nil {
		t.Errorf("it has got the lock, but cannot renew it: %v", err)
	}
}

// The calls come at the same time, and to all members.
func TestLimitsHoldForTheWholeCluster(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 3, `{"ada": {"lock": ["*"], "limits": {"locks": 10}}, "bob": {"lock": ["*"], "limits": {"waiters": 1}}}`)
	var granted atomic.Int32
	var calls sync.WaitGroup
	for _, member := range names(3) {
		ada := pb.NewRaftLockClient(g.conn("ada", member)) // it stays at this member
		for i := range 10 {
			calls.Go(func() {
				req := &pb.AcquireRequest{LockId: fmt.Sprint(member, i), ClientId: "web", Ttl: durationpb.New(longTTL)}
				answer, err := ada.Acquire(t.Context(), req)
				for tries := 0; status.Code(err) == codes.Unavailable && tries < 10; tries++ { // an election
					answer, err = ada.Acquire(t.Context(), req)
				}
				if answer.GetAcquired() {
					granted.Add(1)
				} else if !strings.Contains(fmt.Sprint(err), `"ada" has reached its limit of 10 locks in the cluster`) {
					t.Errorf("a refusal says %v", err)
				}
			})
		}
	}
	calls.Wait()
	if granted.Load() != 10 || !g.audit.says("refused", "identity=ada", "limit of 10 locks") {
		t.Errorf("%d locks are granted; the audit log:\n%s", granted.Load(), g.audit)
	}
	bob := g.dial("bob", "n2")
	g.take(bob, "a", "first")
	g.enqueue(bob, "a", "second")
	wantError(t, "a second wait", errorOf(bob.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "third"})), client.ErrRateLimit)
}

// The table tells only the value of a limit, and a quota may have the same.
func TestFullTableIsNotBlamedOnAnIdentity(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"locks": 2}}, "bob": {"lock": ["*"], "limits": {"locks": 2}}}`,
		func(cfg *embed.Config) { cfg.Limits.Locks = 2 })
	ada, bob := g.dial("ada", "n1"), g.dial("bob", "n1")
	g.take(ada, "a", "web")
	g.take(ada, "b", "web")
	for who, cl := range map[string]client.Client{"ada": ada, "bob": bob} {
		for _, err := range []error{
			errorOf(cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "c", ClientID: "web"})),
			errorOf(cl.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "c", ClientID: "web"})),
		} {
			if !errors.Is(err, client.ErrRateLimit) || strings.Contains(err.Error(), "has reached its limit") != (who == "ada") {
				t.Errorf("%s is told: %v", who, err)
			}
		}
	}
	if g.audit.says("refused", "identity=bob") {
		t.Errorf("the audit log blames bob:\n%s", g.audit)
	}
}

// The table remembers the refusal of a repeat. So a retry after a clear refusal must not look like one.
func TestRetryAtALimitGetsTheRoomThatIsFreed(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	var makeRoom atomic.Pointer[func()]
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"locks": 1}}}`, func(cfg *embed.Config) {
		byPolicy := cfg.Authorize
		cfg.Authorize = func(ctx context.Context, call access.Call) (access.Rights, error) {
			if call.Lock == "second" && attempts.Add(1) == 3 {
				(*makeRoom.Load())()
			}
			return byPolicy(ctx, call)
		}
	})
	ada := g.dial("ada", "n1")
	first := g.take(ada, "first", "web")
	makeRoom.Store(new(func() {
		if _, err := ada.Release(t.Context(), &client.ReleaseRequest{LockID: "first", ClientID: "web", Version: first.Version}); err != nil {
			t.Error(err)
		}
	}))
	ada.SetRetryPolicy(client.RetryPolicy{MaxRetries: 5, RetryableErrors: []pb.ErrorCode{pb.ErrorCode_RATE_LIMITED}})
	g.take(ada, "second", "web")
}

// The lock is free and the member has answered, so the error must name the limit.
func TestHoldThatRetriesUntilItsDeadlineNamesTheLimit(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"locks": 1}}}`)
	ada := g.dial("ada", "n1")
	g.take(ada, "first", "web")
	ada.SetRetryPolicy(client.RetryPolicy{
		MaxRetries: 1, InitialBackoff: time.Hour, MaxBackoff: time.Hour, RetryableErrors: []pb.ErrorCode{pb.ErrorCode_RATE_LIMITED},
	})
	var err error
	eventually(t, "a refusal arrives before the deadline", func() bool {
		_, err = client.Hold(t.Context(), ada, "free", client.WithWait(time.Second))
		return errors.Is(err, client.ErrRateLimit)
	})
	if !strings.Contains(err.Error(), "has reached its limit of 1 locks") {
		t.Errorf("the error does not name the limit: %v", err)
	}
}

// The first attempt gets the lock, and its answer is lost. The repeat finds that grant.
func TestRepeatedEnqueueWhoseClientIDHasTheSeparator(t *testing.T) {
	t.Parallel()
	var lose atomic.Bool
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"]}}`, func(cfg *embed.Config) {
		cfg.ServerOptions = []grpc.ServerOption{grpc.ChainUnaryInterceptor(
			func(ctx context.Context, req any, info *grpc.UnaryServerInfo, call grpc.UnaryHandler) (any, error) {
				answer, err := call(ctx, req)
				if info.FullMethod == pb.RaftLock_EnqueueWaiter_FullMethodName && lose.Swap(false) {
					return nil, status.Error(codes.Unavailable, "the answer is lost")
				}
				return answer, err
			})}
	})
	ada := g.dial("ada", "n1")
	for _, id := range []string{"web", "fd00::1", "::1"} {
		req := &client.EnqueueWaiterRequest{LockID: "of " + id, ClientID: id}
		lose.Store(true)
		wantError(t, "repeat of "+id, errorOf(ada.EnqueueWaiter(t.Context(), req)), nil)
		wantError(t, "second call of "+id, errorOf(ada.EnqueueWaiter(t.Context(), req)), client.ErrLockHeld)
	}
}

// The table tells only the value of a limit. The default for waiters is 5 000, too.
func TestRefusalNamesBytesIfAnotherLimitHasTheSameValue(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"bytes": 5000}}}`)
	ada := g.dial("ada", "n1")
	var err error
	for i := 0; err == nil && i < 100; i++ {
		_, err = ada.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "web", TTL: longTTL})
	}
	wantError(t, "a lock too many", err, client.ErrRateLimit)
	if !strings.Contains(fmt.Sprint(err), "bytes in the cluster") || !g.audit.says("refused", "bytes in the cluster") {
		t.Errorf("the refusal says %v; the audit log:\n%s", err, g.audit)
	}
}

// The policy changes while no call of Watch is at the member.
func TestWatchLearnsOfAPolicyChangeBetweenItsCalls(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"look": ["a", "c*"]}}`)
	acquire(t, g.members["n1"], "a", "web")
	acquire(t, g.members["n1"], "b", "web")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	held := map[string]bool{}
	for lock, err := range client.Watch(ctx, g.dial("ada", "n1"), "*") {
		if err != nil {
			t.Fatal(err)
		}
		switch lock.LockID {
		case "a":
			if len(held) == 0 { // the member notes changes only after a call has asked for them
				acquire(t, g.members["n1"], "c1", "web")
			}
		case "c1":
			g.setPolicy(`{"ada": {"look": ["b", "c*"]}}`)
			acquire(t, g.members["n1"], "c2", "web") // so that the next call need not wait
		}
		if held[lock.LockID] = lock.OwnerID != ""; !held["a"] && held["b"] && held["c2"] {
			return
		}
	}
	t.Errorf("Watch shows %v, want b as held, and a as free", held)
}

// No lock changes after the policy. So Watch learns of it only when its next wait is over.
func TestLongWatchLearnsOfAPolicyChangeOnAQuietCluster(t *testing.T) {
	testsize.LongOnly(t)
	if testing.Short() {
		t.Skip("it takes a whole wait of Watch")
	}
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"look": ["a", "c"]}}`)
	acquire(t, g.members["n1"], "a", "web")
	acquire(t, g.members["n1"], "b", "web")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for lock, err := range client.Watch(ctx, g.dial("ada", "n1"), "*") {
		if err != nil {
			t.Fatal(err)
		}
		switch lock.LockID {
		case "a":
			acquire(t, g.members["n1"], "c", "web")
		case "c":
			g.setPolicy(`{"ada": {"look": ["a", "b", "c"]}}`)
		case "b":
			return
		}
	}
	t.Error("Watch does not show b")
}

func TestOnlyWhoMayTakeAJobsLockChangesItsState(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"worker": {"lock": ["mail:*"], "force": ["mail:*"]}, "cron": {"lock": ["mail*"], "look": ["mail*"]}}`)
	worker, cron := g.dial("worker", "n1"), g.dial("cron", "n1")
	order := jobrecord.NewControl(jobrecord.Pause, 0, time.Now()).Metadata()
	for _, ask := range []client.AcquireRequest{
		{LockID: jobrecord.NewControlLock("mail", jobrecord.Request), ClientID: "web", Metadata: order},
		{LockID: jobrecord.NewControlLock("mail", jobrecord.Pause), ClientID: "schedule", Metadata: order},
		{LockID: jobrecord.NewLock("mail"), ClientID: "web", Metadata: jobrecord.Record{State: jobrecord.Done, Due: time.Now()}.Metadata()},
		{LockID: jobrecord.NewLock("mail"), ClientID: ":schedule", Metadata: map[string]string{"state": "damaged"}},
	} {
		ask.TTL = longTTL
		wantError(t, "the worker takes "+ask.LockID, errorOf(worker.Acquire(t.Context(), &ask)), client.ErrPermissionDenied)
		got, err := cron.Acquire(t.Context(), &ask)
		g.must(err)
		force := &client.ReleaseRequest{LockID: ask.LockID, ClientID: "cron::" + ask.ClientID, Version: got.Lock.Version, Force: true}
		wantError(t, "the worker forces "+ask.LockID, errorOf(worker.Release(t.Context(), force)), client.ErrPermissionDenied)
	}
	_, err := client.Once(t.Context(), worker, "mail:job:0123456789abcdef", time.Hour, func(context.Context, int64) error { return nil })
	wantError(t, "Once with such a key", err, nil)
}

func TestGroupUnderAPolicy(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"shop": {"lock": ["shop*"], "look": ["shop*"]}, "blind": {"lock": ["shop*"]}, "carts": {"lock": ["shop:*"]}, "other": {"look": ["x"]}}`)
	ctx, stop := context.WithTimeout(t.Context(), patience)
	var instances sync.WaitGroup
	defer instances.Wait()
	defer stop()
	work := func(ctx context.Context, _ string, _ int64) error { <-ctx.Done(); return nil }
	owners := map[string]bool{}
	for _, id := range []string{"a", "b"} {
		locks := g.dial("shop", "n1")
		instances.Go(func() {
			wantError(t, "spread", group.Spread(ctx, locks, "shop", []string{"1", "2"}, work, group.WithID(id)), context.Canceled)
		})
		eventually(t, id+" owns an item", func() bool {
			clear(owners)
			for _, item := range []string{"1", "2"} {
				owner, _ := group.Owner(ctx, locks, "shop", item)
				owners[owner.ID] = true
			}
			return owners["a"] && owners[id] && !owners[""]
		})
	}
	carts := g.dial("carts", "n1")
	wantError(t, "carts joins", group.Announce(ctx, carts, "shop", group.WithID("a")), client.ErrPermissionDenied)
	ordinary := &client.AcquireRequest{LockID: "shop:group:item:a?b*", ClientID: "web", TTL: longTTL}
	wantError(t, "carts takes an ordinary lock", errorOf(carts.Acquire(ctx, ordinary)), nil)
	wantError(t, "an item like a pattern", errorOf(group.Owner(ctx, g.dial("blind", "n1"), "shop", "a?b*")), client.ErrPermissionDenied)
	for _, identity := range []string{"blind", "other"} {
		wantError(t, identity, group.Spread(ctx, g.dial(identity, "n1"), "shop", nil, work), client.ErrPermissionDenied)
		wantError(t, identity+" asks", errorOf(group.Owner(ctx, g.dial(identity, "n1"), "shop", "1")), client.ErrPermissionDenied)
	}
}
