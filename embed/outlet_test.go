package embed_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A client that connects and says nothing, as some health checks do, does not keep
// a member from closing.
func TestCloseWithASilentClient(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0", TickInterval: tick})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", m.ClientAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil { // the server has taken the connection
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

// Close can come before the server for clients has begun to serve. That is no failure.
func TestCloseRightAfterOpenIsNoFailure(t *testing.T) {
	t.Parallel()
	cfg := embed.Config{
		Name: "n1", DataDir: testsize.MemoryDir(t), ListenClient: "127.0.0.1:0", TickInterval: tick,
		InitialCluster: map[string]string{"n1": testport.Reserve(t), "n2": testport.Reserve(t)},
	}
	var closed []*embed.Member
	for range 100 {
		m, err := embed.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		closed = append(closed, m)
	}
	for _, m := range closed {
		if err := m.Err(); err != nil {
			t.Fatalf("Err after Close: %v", err)
		}
	}
}

// A listener for clients can fail before Open has returned. The member ends and says why.
func TestClientListenerThatFailsAtOnce(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
	m, err := embed.Open(embed.Config{Name: "n1", DataDir: testsize.MemoryDir(t), Standalone: true, ClientListener: listener, TickInterval: tick})
	if err != nil {
		t.Fatal(err)
	}
	<-m.Done()
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	if err := m.Err(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Err: %v, want %v", err, net.ErrClosed)
	}
}
