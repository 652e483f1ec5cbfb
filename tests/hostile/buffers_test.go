package hostile

import (
	"bytes"
	"compress/gzip"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

// attackWithoutReading makes calls until the member closes a connection. gRPC's writer is blocked,
// so gRPC keeps the calls that have ended. They must take less than twice the budget.
func attackWithoutReading(t *testing.T, call func(*attacker)) {
	t.Helper()
	const callsOfOne = 40 // with many more, gRPC stops reading the connection
	listener := bufconn.Listen(1 << 10)
	m := openMemberWith(t, embed.Config{ClientListener: listener, AdvertiseClient: "127.0.0.1:7001", Insecure: true})
	before := inUse()
	var a *attacker
	for calls := 0; !m.closed.Load(); calls++ {
		// One reading also counts the garbage that the last call makes during the collection.
		if calls%10 == 0 && min(inUse(), inUse())-before > 2*budget || calls > 1000 {
			t.Fatalf("%d calls have taken %d MiB, and go on", calls, (inUse()-before)>>20)
		}
		if calls%callsOfOne == 0 {
			conn := dialBuffer(t, listener)
			a = newAttacker(conn, conn)
			a.call("/" + strings.Repeat("#", 2000) + "/Method") // its error fills the listener's buffer
		}
		call(a)
	}
}

func dialBuffer(t *testing.T, listener *bufconn.Listener) net.Conn {
	t.Helper()
	conn, err := listener.Dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// failedCall begins a unary call with too many requests. Nobody takes what it sends afterwards.
func (a *attacker) failedCall() {
	a.call(pb.RaftLock_Ping_FullMethodName)
	a.send(make([]byte, 15), 5) // empty requests
}

// gRPC merges these frames into 35 KiB. Its own pool would put that in a buffer of 1 MiB.
func TestMergedFramesGetSmallBuffers(t *testing.T) {
	attackWithoutReading(t, func(a *attacker) {
		a.failedCall()
		a.send(make([]byte, 700*27), 27)
		a.send(make([]byte, 16<<10), 16<<10)
	})
}

type hostPool struct {
	mem.NopBufferPool
	used atomic.Bool
}

func (p *hostPool) Get(length int) *[]byte {
	p.used.Store(true)
	return p.NopBufferPool.Get(length)
}

func TestBufferPoolOfTheHostIsUsed(t *testing.T) {
	pool := new(hostPool)
	a := connect(t, openMember(t, nil, experimental.BufferPool(pool)))
	a.call(acquire)
	a.send(message(0, make([]byte, 8<<10)), 16<<10)
	if !a.settle() || !pool.used.Load() {
		t.Error("the server does not use the host's pool")
	}
}

// gRPC keeps about 60 bytes for each frame, until it has 1 000 to merge.
func TestTinyFramesAfterARequestAreCounted(t *testing.T) {
	attackWithoutReading(t, func(a *attacker) {
		a.failedCall()
		a.send(make([]byte, 1000), 1)
	})
}

// gRPC's error repeats the name of an unknown service. Each of these bytes becomes nine.
func TestEscapesInErrorsAreCounted(t *testing.T) {
	attackWithoutReading(t, func(a *attacker) { a.call("/" + strings.Repeat("\xff", 15_000) + "/Method") })
}

// A header may have tabs. In an error, each becomes three bytes.
func TestTabsInErrorsAreCounted(t *testing.T) {
	attackWithoutReading(t, func(a *attacker) { a.call("/" + strings.Repeat("\t", 16_000) + "/Method") })
}

// With Authorize, gRPC keeps an unpacked request in a buffer of 32 KiB until its caller stops sending.
func TestBufferOfAnUnpackedRequestIsCounted(t *testing.T) {
	m := openMemberWith(t, embed.Config{
		ListenClient: "127.0.0.1:0",
		Authorize:    func(context.Context, access.Call) (access.Rights, error) { return access.Rights{}, nil },
	})
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write([]byte("tiny"))
	_ = zip.Close()
	before := inUse()
	for a, calls := connect(t, m), 0; a.settle(); calls += 20 {
		if taken := inUse() - before; taken > 2*budget || calls > 1000 {
			t.Fatalf("%d calls have taken %d MiB, and go on", calls, taken>>20)
		}
		for range 20 {
			a.call(renew, "grpc-encoding", "gzip")
			a.send(message(1, zipped.Bytes()), 16<<10)
		}
	}
	m.mustHaveClosed(t, true)
}
