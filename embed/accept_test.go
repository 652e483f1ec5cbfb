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

// countedListener counts the calls of Close. A host's own listener may panic at the second one.
type countedListener struct {
	net.Listener
	closes atomic.Int32
}

func newCountedListener(t *testing.T) *countedListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &countedListener{Listener: l}
}

func (l *countedListener) Close() error {
	l.closes.Add(1)
	return l.Listener.Close()
}

func TestListenersAreClosedOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"n1", "n2"} { // Open refuses n2: the directory is that of n1
		peers, clients := newCountedListener(t), newCountedListener(t)
		m, err := embed.Start(t.Context(), embed.Config{
			Name: name, DataDir: dir, Standalone: true, TickInterval: tick, PeerListener: peers, ClientListener: clients,
		})
		if err == nil {
			err = m.Close()
		}
		if (err != nil) != (name == "n2") {
			t.Fatalf("%s: error %v", name, err)
		}
		if p, c := peers.closes.Load(), clients.closes.Load(); p != 1 || c != 1 {
			t.Errorf("%s has closed PeerListener %d times, and ClientListener %d times", name, p, c)
		}
	}
}

// anonymousListener makes connections that know no address. net.Conn allows that.
type anonymousListener struct{ net.Listener }

type anonymousConn struct{ net.Conn }

func (l anonymousListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return anonymousConn{conn}, nil
}

func (anonymousConn) LocalAddr() net.Addr  { return nil }
func (anonymousConn) RemoteAddr() net.Addr { return nil }

func TestPeersWithoutAnAddressAreServed(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	s.adjust = func(cfg *embed.Config) { cfg.PeerListener = anonymousListener{cfg.PeerListener} }
	s.start("n1", "n2")
}

func TestClientsWithoutAnAddressAreServed(t *testing.T) {
	t.Parallel()
	m := startListening(t, embed.Config{ClientListener: anonymousListener{newCountedListener(t)}})
	take(t, remote(t, m.ClientAddr(), insecure.NewCredentials()), "a", "c")
}
