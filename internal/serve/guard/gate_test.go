package guard

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/pb"
)

// byAddress names each caller after its address, and lets it take every lock.
func byAddress(limits access.Limits) access.Func {
	return func(_ context.Context, call access.Call) (access.Rights, error) {
		return access.Rights{Identity: call.From, Lock: []string{"*"}, Limits: limits}, nil
	}
}

// admitted is how many of n calls the gate admits.
func admitted(g *Gate, from, method string, n int) (count int) {
	for range n {
		if _, err := g.Admit(context.Background(), Call{Call: access.Call{From: from, Method: method}}); err == nil {
			count++
		}
	}
	return count
}

const acquire, renew = pb.RaftLock_Acquire_FullMethodName, pb.RaftLock_Renew_FullMethodName

func TestCallsPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(byAddress(access.Limits{CallsPerSecond: 10}), nil)
		for _, step := range []struct {
			after        time.Duration
			from, method string
			want         int
		}{
			{0, "a", acquire, 10}, {0, "a", acquire, 0}, {0, "a", renew, 10}, {0, "b", acquire, 10},
			{0, "c", pb.RaftLock_Ping_FullMethodName, 10}, {0, "c", acquire, 10}, {0, "c", renew, 10},
			{500 * time.Millisecond, "a", acquire, 5}, {time.Hour, "a", acquire, 10},
		} {
			time.Sleep(step.after)
			if got := admitted(g, step.from, step.method, 50); got != step.want {
				t.Errorf("%+v: %d are admitted", step, got)
			}
		}
	})
}

func TestRefusalsCannotFillTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := NewGate(byAddress(access.Limits{}), slog.New(slog.NewTextHandler(&log, nil)))
		admitted(g, "noisy", "/no/Rule", 1000)
		admitted(g, "quiet", "/no/Rule", 1)
		time.Sleep(time.Second)
		admitted(g, "noisy", "/no/Rule", 1)
		for words, want := range map[string]int{"identity=noisy": 101, "identity=quiet": 1, "not_logged_before=900": 1} {
			if got := strings.Count(log.String(), words); got != want {
				t.Errorf("%d lines have %s, want %d", got, words, want)
			}
		}
	})
}

func TestUnusedAccountsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s accounts
		s.connect("connected", 1)
		for i := range 10_000 {
			s.call(fmt.Sprint(i), otherCalls, 1)
			time.Sleep(time.Second)
		}
		if _, again := s.connect("connected", 1); again || len(s.byName) > 500 {
			t.Errorf("%d accounts; a second connection is allowed: %t", len(s.byName), again)
		}
	})
}

func TestWhatIsForgottenIsRefused(t *testing.T) {
	if admitted(NewGate(byAddress(access.Limits{}), nil), "a", "/raftlock.RaftLock/New", 1) != 0 {
		t.Error("a method without a rule is admitted")
	}
	for _, identity := range []string{"", "a::b", "a:"} {
		if admitted(NewGate(byAddress(access.Limits{}), nil), identity, acquire, 1) != 0 {
			t.Errorf("the identity %q is admitted", identity)
		}
	}
	if _, err := NewClient(nil).GetLocks(t.Context(), &client.GetLocksRequest{}); !errors.Is(err, client.ErrPermissionDenied) {
		t.Errorf("a call that was not admitted: %v", err)
	}
	var call Call
	if call.SetTLS(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}); call.Certificate != nil {
		t.Error("a certificate that TLS has not verified counts")
	}
}

func TestNamesOfOwners(t *testing.T) {
	billing := &caller{identity: "billing"}
	for owner, shown := range map[string]string{
		"billing::web": "web", "billing:::web": ":web", "billing::ops::web": "billing::ops::web", "billing::::web": "billing::::web",
		"ops::web": "ops::web", "billing2::web": "billing2::web", "web": "::web", "::web": "::::web", "": "", "billing::": "billing::",
	} {
		if got, back := billing.show(owner), billing.resolve(shown); got != shown || back != owner {
			t.Errorf("%q is shown as %q, and %q resolves to %q", owner, got, shown, back)
		}
	}
	for id, valid := range map[string]bool{"": false, "a\n": false, strings.Repeat("a", 247): true, strings.Repeat("a", 248): false} {
		if _, err := billing.own(id); errors.Is(err, client.ErrInvalidArgument) == valid {
			t.Errorf("a ClientID of %d bytes: %v", len(id), err)
		}
	}
}

func TestHoldersOfASharedLock(t *testing.T) {
	billing := &caller{identity: "billing"}
	for want, rights := range map[string]*access.Rights{"3: ops::a b ::c": {Look: []string{"*"}}, "0: b": {}} {
		info := billing.describe(rights, &client.LockInfo{
			LockID: "l", OwnerID: "ops::a", HolderCount: 3,
			Holders: []*client.HolderInfo{{ClientID: "ops::a"}, {ClientID: "billing::b"}, {ClientID: "c"}},
		})
		got := fmt.Sprint(info.HolderCount, ":")
		for _, h := range info.Holders {
			got += " " + h.ClientID
		}
		if got != want {
			t.Errorf("with %+v it sees %q, want %q", rights, got, want)
		}
	}
}

// Each acquire can bring a release or a cancel. If those used up the allowance of renewals,
// too many acquires would cost the identity its locks.
func TestAcquiresLeaveRenewalsAndReleasesTheirAllowances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(byAddress(access.Limits{CallsPerSecond: 10}), nil)
		for _, method := range []string{acquire, pb.RaftLock_CancelWait_FullMethodName, pb.RaftLock_Release_FullMethodName, renew} {
			if got := admitted(g, "a", method, 50); got != 10 {
				t.Errorf("%d calls of %s are admitted, want 10", got, method)
			}
		}
	})
}

// oneLock is a member with one lock, for which ada and bob wait. It calls during while it reads.
type oneLock struct {
	client.Client
	during func()
}

func (m oneLock) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	m.during()
	info := &client.LockInfo{LockID: req.LockID, WaiterCount: 2}
	for _, name := range []string{"bob::web", "ada::web"} {
		if shown := callctx.ViewOf(ctx).Client; shown == nil || shown(name) {
			info.WaitersInfo = append(info.WaitersInfo, &client.WaiterInfo{ClientID: name})
		}
	}
	return info, nil
}

// The member makes the lists by the rights from before the read. An answer must not mix
// them with the rights after it.
func TestLookChangesDuringARead(t *testing.T) {
	for _, before := range []bool{false, true} {
		looks, changed := before, make(chan struct{})
		g := NewGate(func(context.Context, access.Call) (access.Rights, error) {
			rights := access.Rights{Identity: "ada", Lock: []string{"*"}, Changed: changed}
			if looks {
				rights.Look = rights.Lock
			}
			return rights, nil
		}, nil)
		ctx, err := g.Admit(t.Context(), Call{Call: access.Call{Method: pb.RaftLock_GetLockInfo_FullMethodName, Lock: "a"}})
		if err != nil {
			t.Fatal(err)
		}
		info, err := NewClient(oneLock{during: func() {
			if looks == before {
				close(changed)
				looks, changed = !before, make(chan struct{})
			}
		}}).GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a", IncludeWaiters: true})
		if err != nil {
			t.Fatal(err)
		}
		if listed := len(info.WaitersInfo); listed != int(info.WaiterCount) || before && listed != 1 {
			t.Errorf("look was %t before: %d of %d waiters are listed", before, listed, info.WaiterCount)
		}
	}
}

// A server of the host has no listener of package connlimit.
func TestCallerOnAUnixSocketCannotPoseAsAHost(t *testing.T) {
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.UnixAddr{Net: "unix", Name: "10.0.0.7:4000"}})
	if from := CallOf(ctx, acquire, nil).From; from != "@" {
		t.Errorf("the call is from %q", from)
	}
}
