package guard

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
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

// oneLock is a member with one lock, for which ada and bob wait. It calls during while it reads.
type oneLock struct {
	backend.Backend
	during func()
}

func (m oneLock) GetLockInfo(ctx context.Context, by backend.Caller, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	m.during()
	info := &client.LockInfo{LockID: req.LockID, WaiterCount: 2}
	for _, name := range []string{"bob::web", "ada::web"} {
		if shown := by.View.Client; shown == nil || shown(name) {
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
