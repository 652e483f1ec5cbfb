package hostile

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"weak"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // as a host may do
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

// Each attack goes on until its connection is closed. That must happen before it has taken much memory.
func TestHostileClients(t *testing.T) {
	large := message(0, make([]byte, 1<<20))
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write(large)
	_ = zip.Close()
	var repeated []string
	for range 20 {
		repeated = append(repeated, "x-bin", strings.Repeat("A", 3000))
	}
	describe := encode(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "raftlock.RaftLock"},
	})
	for name, attack := range map[string]struct {
		calls  int // between two looks at the memory
		strike func(*attacker)
	}{
		"calls without requests": {100, func(a *attacker) { a.call(renew) }},
		"unfinished requests":    {10, func(a *attacker) { a.call(renew); a.send(large[:200_000], 16<<10) }},
		"frames of one byte":     {2, func(a *attacker) { a.call(renew); a.send(large[:10_000], 1) }},
		"frames in large pools":  {10, func(a *attacker) { a.call(renew); a.send(large[:100_000], 4097) }},
		"compressed requests": {1, func(a *attacker) {
			a.call(renew, "grpc-encoding", "gzip")
			a.send(message(1, zipped.Bytes()), 16<<10)
		}},
		"compressed headers": {20, func(a *attacker) { a.call(renew, repeated...) }},
		"unread answers": {100, func(a *attacker) {
			a.call(pb.RaftLock_Ping_FullMethodName)
			_ = a.WriteData(a.stream, true, encode(&pb.PingRequest{}))
		}},
		"unread answers of streams":  {5, func(a *attacker) { a.call(reflection); a.send(bytes.Repeat(describe, 20), 16<<10) }},
		"requests that nobody takes": {2, func(a *attacker) { a.call(reflection); a.send(bytes.Repeat(describe, 8000), 16<<10) }},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMember(t, nil)
			before, most := inUse(), int64(0)
			for a := connect(t, m); a.settle(); {
				if most = max(most, inUse()-before); most > worst*budget {
					t.Fatalf("the attack has taken %d MiB, and goes on", most>>20)
				}
				for range attack.calls {
					attack.strike(a)
				}
			}
			m.mustHaveClosed(t, true)
			t.Logf("it took %.1f times the budget", float64(most)/budget)
		})
	}
}

// A client that does not read blocks gRPC's writer. Answers then wait in the writer's
// queue, also those of calls that are cancelled.
func TestClientThatBlocksTheWriter(t *testing.T) {
	m := openMember(t, nil)
	a := connect(t, m)
	for range 10_000 {
		a.call("/" + strings.Repeat("#", 10_000) + "/Method") // the error repeats it
		if a.stream > 100 && a.WriteRSTStream(a.stream-100, http2.ErrCodeCancel) != nil {
			break
		}
	}
	m.mustHaveClosed(t, true)
}

// The budget takes a short write for a sign that the writer's queue is empty.
func TestSlowReaderCountsWhateverWriteBufferTheHostSets(t *testing.T) {
	listener := bufconn.Listen(16 << 10) // unlike TCP, it lets the writer go on after each read
	m := openMemberWith(t, embed.Config{
		ClientListener: listener, AdvertiseClient: "127.0.0.1:7001", Insecure: true, ServerOptions: []grpc.ServerOption{grpc.WriteBufferSize(4 << 10)},
	})
	conn := dialBuffer(t, listener)
	a := newAttacker(conn, conn)
	for range 5000 {
		a.call("/" + strings.Repeat("#", 10_000) + "/Method") // the error repeats it
		if a.stream < 40 {
			continue
		}
		_ = a.WriteRSTStream(a.stream-38, http2.ErrCodeCancel)
		if _, err := io.CopyN(io.Discard, conn, 7000); err != nil {
			break
		}
	}
	m.mustHaveClosed(t, true)
}

// While the writer is blocked, a call that has ended keeps the requests that followed its first one.
func TestFurtherRequestsOfAUnaryCallAreCounted(t *testing.T) {
	const frame, frames = 4097, 15      // gRPC keeps each in a buffer of 16 KiB
	listener := bufconn.Listen(1 << 10) // a few answers fill it
	m := openMemberWith(t, embed.Config{ClientListener: listener, AdvertiseClient: "127.0.0.1:7001", Insecure: true})
	conn := dialBuffer(t, listener)
	a := newAttacker(conn, conn)
	before := inUse()
	for calls := 0; !m.closed.Load(); calls++ {
		if calls%10 == 0 && inUse()-before > 2*budget || calls > 1000 {
			t.Fatalf("%d calls have taken %d MiB, and go on", calls, (inUse()-before)>>20)
		}
		a.call(pb.RaftLock_Ping_FullMethodName)
		a.send(encode(&pb.PingRequest{}), frame)
		a.send(bytes.Repeat(message(0, make([]byte, frame-5)), frames), frame)
	}
}

// What has been answered costs nothing: a client can send many times the budget.
func TestHonestClientKeepsItsConnection(t *testing.T) {
	m := openMember(t, nil)
	metadata := map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprint(i)] = strings.Repeat("x", 256)
	}
	for mode, metadata := range map[client.StreamMode]map[string]string{
		client.StreamOff: metadata,
		client.StreamOn:  {"1": metadata["1"], "2": metadata["2"], "3": metadata["3"]}, // more would go unary
	} {
		c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, Stream: mode})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var callers sync.WaitGroup
		for i := range 50 {
			callers.Go(func() {
				for range 2 * budget / 50 / (256 * len(metadata)) {
					request := &client.AcquireRequest{LockID: fmt.Sprint(mode, i), ClientID: "a", RequestID: "r", TTL: time.Hour, Metadata: metadata}
					if _, err := c.Acquire(t.Context(), request); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
	}
	m.mustHaveClosed(t, false)
}

// resetting accepts connections that their clients have reset already.
type resetting struct {
	net.Listener
	accepted chan weak.Pointer[resetConn]
}

type resetConn struct{ net.Conn }

func (*resetConn) Write([]byte) (int, error) { return 0, syscall.ECONNRESET }

func (l resetting) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &resetConn{socket}
	l.accepted <- weak.Make(c)
	return c, nil
}

// Without a write buffer, gRPC's greeting can fail. Then gRPC closes only the socket.
func TestConnectionWhoseGreetingFailsIsNotKept(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener := resetting{plain, make(chan weak.Pointer[resetConn], 1)}
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", Standalone: true, DataDir: t.TempDir(), ClientListener: listener,
		ServerOptions: []grpc.ServerOption{grpc.WriteBufferSize(0)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	caller := dial(t, &member{Member: m})
	_, _ = io.WriteString(caller, http2.ClientPreface) // a silent caller is never greeted
	_, _ = io.Copy(io.Discard, caller)
	conn := <-listener.accepted
	for range 1000 {
		if runtime.GC(); conn.Value() == nil {
			return
		}
	}
	t.Error("the member keeps a connection that is closed")
}

// Each cancelled acquire brings a withdrawal. When these take too much memory, the member
// closes their connection. That must not be the connection of the renewals.
func TestRenewalIsNotCutOffWithWithdrawals(t *testing.T) {
	renewing := make(chan struct{})
	beginRenewal := sync.OnceFunc(func() { close(renewing) })
	slow, hurry := context.WithCancel(t.Context())
	m := openMember(t, nil, grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		switch req.(type) {
		case *pb.RenewRequest:
			beginRenewal()
			<-slow.Done()
		case *pb.CancelWaitRequest:
			<-slow.Done()
		}
		return handle(ctx, req)
	}))
	c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, Stream: client.StreamOff})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	defer hurry()
	held, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "a", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	c.SetRetryPolicy(client.RetryPolicy{}) // a repeat would hide the failure
	renewed := make(chan error, 1)
	go func() {
		_, err := c.Renew(t.Context(), &client.RenewRequest{LockID: "held", ClientID: "a", Version: held.Lock.Version, NewTTL: time.Hour})
		beginRenewal()
		renewed <- err
	}()
	<-renewing
	ended, end := context.WithCancel(t.Context())
	end()
	for i := range 2 * budget / (16 << 10) { // a repeat whose context has ended is only withdrawn
		_, _ = c.Acquire(ended, &client.AcquireRequest{LockID: "busy", ClientID: "a", RequestID: strconv.Itoa(i), Wait: true, Attempt: 2})
	}
	select {
	case <-m.full:
		hurry()
		err = <-renewed
	case err = <-renewed:
	}
	if err != nil {
		t.Errorf("the renewal has failed: %v", err)
	}
}
