package embed_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

var attackTime = flag.Duration("attack", 2*time.Second, "how long each attacker of TestLongAttacks works")

// A strike is one act of an attacker against a port. Whatever comes of it is fine.
type strike func(ctx context.Context, addr string)

// Each attacker strikes both ports of all members. Meanwhile a healthy client keeps one lock,
// and takes and releases others.
func TestLongAttacks(t *testing.T) {
	testsize.LongOnly(t)
	g := newGuarded(t, 3, `{
		"healthy": {"lock": ["*"]},
		"eve": {"lock": ["eve/*"], "look": ["eve/*"], "limits": {"locks": 200, "waiters": 50, "calls_per_second": 300, "connections": 20}}
	}`, func(cfg *embed.Config) { cfg.TickInterval = 0 }) // the default: the attackers take much processor time
	healthy := g.dial("healthy", "n1")
	kept := g.take(healthy, "kept", "web")
	source := func(files certs.Files) *certs.Source {
		s, err := certs.Open(&tls.Config{InsecureSkipVerify: true}, files, nil)
		g.must(err)
		return s
	}
	eve := source(g.ca.Files(t, certtest.Leaf{Name: "eve", ClientOnly: true}))
	none, forged := source(certs.Files{}), source(certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n2"}))
	for name, strikes := range map[string][]strike{
		"with a client's certificate": {callWildly(eve.Credentials(nil), kept), openCalls(eve.Credentials(nil)), poseAsPeer(t, eve)},
		"without a certificate": {
			callWildly(none.Credentials(nil), kept), callWildly(forged.Credentials(nil), kept), callWildly(insecure.NewCredentials(), kept),
			poseAsPeer(t, none), poseAsPeer(t, forged), sendNoise,
		},
		"that only connects": {holdConnections},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), *attackTime)
			var attacking sync.WaitGroup
			defer attacking.Wait()
			defer cancel()
			for _, m := range g.members {
				for _, s := range strikes {
					attacking.Go(func() { repeat(ctx, s, m.ClientAddr(), m.PeerAddr()) })
				}
			}
			rounds := 0
			for ; rounds == 0 || ctx.Err() == nil; rounds++ {
				_, err := healthy.Renew(t.Context(), &client.RenewRequest{LockID: "kept", ClientID: "web", Version: kept.Version, NewTTL: longTTL})
				if err == nil {
					err = client.Do(t.Context(), healthy, "work", func(context.Context, int64) error { return nil }, client.WithTTL(longTTL))
				}
				if err != nil {
					t.Fatalf("the healthy client, in round %d: %v", rounds, err)
				}
			}
			t.Logf("the healthy client made %d rounds", rounds)
		})
	}
	for name, m := range g.members {
		if isClosed(m.Done()) {
			t.Fatalf("%s has ended: %v", name, m.Err())
		}
	}
	filter := &client.LockFilter{OwnerIDPattern: "eve::*"}
	if list, err := g.members["n1"].Client().GetLocks(t.Context(), &client.GetLocksRequest{Filter: filter}); err != nil || len(list.Locks) > 200 {
		t.Errorf("eve holds %d locks: %v", len(list.Locks), err)
	}
}

// repeat strikes each address in turn, with a short pause: the members share this machine.
func repeat(ctx context.Context, s strike, addrs ...string) {
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		once, cancel := context.WithTimeout(ctx, time.Second)
		s(once, addrs[i%len(addrs)])
		cancel()
		<-ticker.C
	}
}

func withConn(addr string, creds credentials.TransportCredentials, use func(*grpc.ClientConn)) {
	if conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(creds)); err == nil {
		use(conn)
		_ = conn.Close()
	}
}

// callWildly tries to fill the table, to end the victim's grant, and to remove a member.
func callWildly(creds credentials.TransportCredentials, victim *client.Lock) strike {
	metadata := map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprint(i)] = strings.Repeat("x", 256)
	}
	return func(ctx context.Context, addr string) {
		withConn(addr, creds, func(conn *grpc.ClientConn) {
			rpc := pb.NewRaftLockClient(conn)
			var calls sync.WaitGroup
			for i := range 60 {
				lock := "eve/" + rand.Text()[:1+i%3]
				calls.Go(func() {
					_, _ = rpc.Acquire(ctx, &pb.AcquireRequest{LockId: lock, ClientId: rand.Text(), Wait: i%2 == 0, Metadata: metadata})
				})
			}
			for _, id := range []string{"web", "healthy::web"} {
				_, _ = rpc.Release(ctx, &pb.ReleaseRequest{LockId: victim.LockID, ClientId: id, Version: victim.Version, Force: id != "web"})
			}
			_, _ = rpc.GetLocks(ctx, &pb.GetLocksRequest{IncludeWaiters: true})
			_, _ = pb.NewMembersClient(conn).Remove(ctx, &pb.RemoveMemberRequest{Name: "n2"})
			for _, size := range []int{10, 1 << 20} {
				_ = conn.Invoke(ctx, pb.RaftLock_Acquire_FullMethodName, wrapperspb.Bytes(noise(size)), new(emptypb.Empty))
			}
			calls.Wait()
		})
	}
}

// openCalls begins calls and never sends their requests.
func openCalls(creds credentials.TransportCredentials) strike {
	return func(ctx context.Context, addr string) {
		withConn(addr, creds, func(conn *grpc.ClientConn) {
			for range 2000 {
				_, _ = conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, pb.RaftLock_Acquire_FullMethodName)
			}
			<-ctx.Done()
		})
	}
}

// poseAsPeer says that it is a member, and sends a frame of the largest size.
func poseAsPeer(t *testing.T, source *certs.Source) strike {
	transport, largest := peerTransport(t, source), make([]byte, raftlock.MaxFrame)
	return func(ctx context.Context, addr string) {
		for _, frame := range [][]byte{[]byte(`{"protocol":2,"entries":2,"name":"n2","cluster_name":"raftlock","target":"n1","frames":true}`), noise(100), largest} {
			if stream, err := transport.Dial(ctx, addr); err == nil {
				stop := context.AfterFunc(ctx, func() { _ = stream.Close() })
				_ = stream.Send(frame)
				_, _ = stream.Recv()
				stop()
				_ = stream.Close()
			}
		}
	}
}

// peerTransport dials like a member, and accepts nobody.
func peerTransport(t *testing.T, source *certs.Source) *peerwire.Transport {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	transport, err := peerwire.New(peerwire.Config{Listener: listener, TLS: source})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = transport.Close() })
	return transport
}

func sendNoise(ctx context.Context, addr string) {
	if conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr); err == nil {
		_, _ = conn.Write(noise(4096))
		_ = conn.Close()
	}
}

// holdConnections opens more connections than the peer port takes, and says nothing.
func holdConnections(ctx context.Context, addr string) {
	for range 300 {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr); err == nil {
			_ = conn.(*net.TCPConn).SetLinger(0) // leave no ports in TIME_WAIT
			defer conn.Close()
		}
	}
	<-ctx.Done()
}

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}
