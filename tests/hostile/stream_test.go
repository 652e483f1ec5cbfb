package hostile

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/callstream"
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
	const waits = 1024 // they take three times the budget
	m := openMember(t, nil)
	if _, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "holder", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := pb.NewCallsClient(conn).Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i := range int64(waits) {
		_ = stream.Send(&pb.Requests{Items: waitItem("held", i)}) // the connection is meant to be closed
	}
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for limit := time.After(time.Minute); m.Metrics(t.Context()).Locks.Waiters < waits; {
		select {
		case <-m.full:
			return
		case <-look.C:
		case <-limit:
			t.Fatal("the calls neither wait, nor is their connection closed")
		}
	}
	t.Errorf("%d calls wait within a budget of %d MiB", waits, budget>>20)
}
