package hostile

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// waitItem is an Acquire on the stream that waits for an hour.
func waitItem(lock string, number int64) []byte {
	item := binary.AppendVarint(binary.AppendVarint([]byte{byte(callstream.Acquire)}, 2*number), 0)
	for _, text := range []string{lock, "waiter", fmt.Sprint(number)} {
		item = append(binary.AppendVarint(item, int64(len(text))), text...)
	}
	item = append(item, 0, 0, 1) // attempt, ttl, wait
	return append(binary.AppendVarint(item, int64(time.Hour)), 0, 0, 0, 0)
}

// For gRPC, a stream is one call. But each call on it has a goroutine.
func TestCallsOnAStreamAreCounted(t *testing.T) {
	t.Run("plain", func(t *testing.T) { waitOnAStream(t, openMember(t, nil), insecure.NewCredentials()) })
	t.Run("TLS", func(t *testing.T) {
		ca := certtest.NewCA(t, "CA")
		waitOnAStream(t, openMember(t, ca.Mutual(t, "n1")), credentials.NewTLS(ca.Mutual(t, "billing")))
	})
}

func dialGRPC(t *testing.T, m *member, creds credentials.TransportCredentials) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func waitOnAStream(t *testing.T, m *member, creds credentials.TransportCredentials) {
	t.Helper()
	const waits = 1024 // they take three times the budget
	if _, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "holder", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := pb.NewCallsClient(dialGRPC(t, m, creds)).Open(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range int64(waits) {
		_ = stream.Send(&pb.Requests{Items: waitItem("held", i), Number: uint64(i + 1)}) // Recv gets the error
	}
	defer time.AfterFunc(time.Minute, cancel).Stop()
	for declined := false; !declined; { // the lock is held, so there is no other reply
		replies, err := stream.Recv()
		if err != nil {
			t.Fatalf("no call was declined within a budget of %d MiB: %v", budget>>20, err)
		}
		declined = len(replies.GetItems()) > 0
	}
	m.mustHaveClosed(t, false)
}

// renewals is a message that renews a lock n times, with the tags from the first-th on.
// Each earlier message of its stream has had n renewals.
func renewals(lock *client.Lock, first, n int64) []byte {
	var items []byte
	for i := range n {
		items = binary.AppendVarint(binary.AppendVarint(append(items, byte(callstream.Renew)), 2*(first+i)+1), 0)
		for _, text := range []string{lock.LockID, lock.OwnerID} {
			items = append(binary.AppendVarint(items, int64(len(text))), text...)
		}
		items = binary.AppendVarint(binary.AppendVarint(items, lock.Version), int64(time.Hour))
	}
	return encode(&pb.Requests{Items: items, Number: uint64(first/n + 1)})
}

// holdWithMetadata takes a lock whose renewals get replies of 8 KiB.
func holdWithMetadata(t *testing.T, m *member) *client.Lock {
	t.Helper()
	metadata := map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprint(i)] = strings.Repeat("x", 256)
	}
	held, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "holder", TTL: time.Hour, Metadata: metadata})
	if err != nil {
		t.Fatal(err)
	}
	return held.Lock
}

// letCallsEnd makes some writes. They give earlier calls time to end.
func letCallsEnd(t *testing.T, m *member, lock *client.Lock) {
	t.Helper()
	for range 3 {
		if _, err := m.Client().Renew(t.Context(), &client.RenewRequest{LockID: lock.LockID, ClientID: lock.OwnerID, Version: lock.Version, NewTTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
}

// A reply stays after its call has ended, until the client reads it.
func TestUnreadRepliesOfAStreamAreCounted(t *testing.T) {
	const calls, atOnce = 800, 20 // the replies exceed the budget, the open calls do not
	m := openMember(t, nil)
	lock := holdWithMetadata(t, m)
	a := connect(t, m)
	a.call(pb.Calls_Open_FullMethodName)
	for sent := int64(0); sent < calls && !m.closed.Load(); sent += atOnce {
		a.send(renewals(lock, sent, atOnce), 16<<10)
		letCallsEnd(t, m, lock)
	}
	select {
	case <-m.full:
	case <-time.After(time.Minute):
		t.Errorf("%d replies of 8 KiB wait within a budget of %d MiB", calls, budget>>20)
	}
}

// Only one call is under way at a time. Requests that were answered long ago must cost nothing.
func TestIdleStreamsKeepTheirConnections(t *testing.T) {
	testsize.FullOnly(t)
	m := openMember(t, nil)
	name := strings.Repeat("l", 250)
	if _, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: name, ClientID: "holder", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	for i := range 64 {
		c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, Stream: client.StreamOn})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		for range 110 { // less than a quarter of the stream's window
			_, _ = c.Acquire(t.Context(), &client.AcquireRequest{LockID: name, ClientID: name, TTL: time.Hour}) // it is held
		}
		if m.closed.Load() {
			t.Fatalf("the member closes connections with %d idle clients", i)
		}
	}
}

// gRPC takes 64 KiB of replies from each stream, also if the client gives it no window.
func TestRepliesThatGRPCKeepsAreCounted(t *testing.T) {
	m := openMember(t, nil)
	lock := holdWithMetadata(t, m)
	before := inUse()
	for a := connect(t, m); a.settle(); {
		if took := inUse() - before; took > worst*budget {
			t.Fatalf("the streams have taken %d MiB, and go on", took>>20)
		}
		a.call(pb.Calls_Open_FullMethodName)
		for i := range int64(8) {
			a.send(renewals(lock, i, 1), 16<<10)
			letCallsEnd(t, m, lock)
		}
	}
}

// A stream that has ended keeps its requests until its client reads. gRPC keeps each frame in a
// buffer of its pool, which can be four times as large.
func TestRequestsThatWaitInLargeBuffersAreCounted(t *testing.T) {
	const frame, frames = 4097, 63 // they fill the window
	requests := bytes.Repeat(message(0, make([]byte, frame-5)), frames)
	m := openMember(t, nil)
	before := inUse()
	for !m.closed.Load() {
		if took := inUse() - before; took > 2*budget {
			t.Fatalf("the streams have taken %d MiB, and go on", took>>20)
		}
		a := connect(t, m) // the first stream of a connection costs least
		a.call(pb.Calls_Open_FullMethodName)
		a.send(requests, frame)
		a.settle()
	}
}
