package embed_test

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/embed"
)

// starvedListener fails its first accepts, as the kernel does when it lacks memory.
type starvedListener struct {
	net.Listener
	calls atomic.Int32
}

func newStarvedListener(t *testing.T) *starvedListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &starvedListener{Listener: l}
}

func (l *starvedListener) Accept() (net.Conn, error) {
	errnos := []syscall.Errno{syscall.ENOMEM, syscall.ENOBUFS}
	if n := int(l.calls.Add(1)); n <= len(errnos) {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", errnos[n-1])}
	}
	return l.Listener.Accept()
}

func startListening(t *testing.T, cfg embed.Config) *embed.Member {
	t.Helper()
	cfg.Name, cfg.DataDir, cfg.Standalone, cfg.TickInterval = "n1", t.TempDir(), true, tick
	m := openMember(t, cfg)
	awaitReady(t, "n1", m)
	return m
}

func TestServerOutlivesAFailedAccept(t *testing.T) {
	t.Parallel()
	m := startListening(t, embed.Config{ClientListener: newStarvedListener(t)})
	take(t, remote(t, m.ClientAddr(), insecure.NewCredentials()), "a", "c")
	if err := m.Err(); err != nil {
		t.Error(err)
	}
}

func TestPeersAreHeardAfterAFailedAccept(t *testing.T) {
	t.Parallel()
	m := startListening(t, embed.Config{PeerListener: newStarvedListener(t)})
	conn, err := net.Dial("tcp", m.PeerAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil { // a server of HTTP/2 speaks first
		t.Errorf("the member does not answer at its peer port: %v", err)
	}
}
