package embed_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

const listenerWarning = "the peer listener has failed"

func TestBrokenPeerListenerIsAWarning(t *testing.T) {
	t.Parallel()
	l := newCountedListener(t)
	m := startListening(t, embed.Config{PeerListener: l})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the member serves, and its health warns", func() bool {
		code, text := health(m)
		return code == http.StatusOK && strings.Contains(text, listenerWarning) && strings.Contains(text, net.ErrClosed.Error())
	})
	status, err := m.Client().GetStatus(t.Context(), &client.GetStatusRequest{IncludeMembers: true})
	if err != nil {
		t.Fatal(err)
	}
	if warnings := status.Members[0].Warnings; !strings.Contains(strings.Join(warnings, "; "), listenerWarning) {
		t.Errorf("the status warns of %q", warnings)
	}
	acquire(t, m, "a", "c")
}

// quotingListener fails with an error that repeats a stranger's bytes.
type quotingListener struct{ net.Listener }

func (quotingListener) Accept() (net.Conn, error) { return nil, errors.New("bad header \xff") }

// gRPC cannot send a text that is not UTF-8.
func TestAnyErrorOfThePeerListenerReachesClients(t *testing.T) {
	t.Parallel()
	m := startListening(t, embed.Config{PeerListener: quotingListener{newCountedListener(t)}, ClientListener: newCountedListener(t)})
	locks := pb.NewRaftLockClient(remote(t, m.ClientAddr(), insecure.NewCredentials()))
	eventually(t, "health warns a remote client", func() bool {
		answer, err := locks.Health(t.Context(), &pb.HealthRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(answer.GetMessage(), "bad header")
	})
}

// lateListener fails its first accept with a temporary error. The second one closes the channel.
type lateListener struct {
	net.Listener
	accepts int
	again   chan struct{}
}

func (l *lateListener) Accept() (net.Conn, error) {
	switch l.accepts++; l.accepts {
	case 1:
		return nil, os.ErrDeadlineExceeded
	case 2:
		close(l.again)
	}
	return l.Listener.Accept()
}

func TestTemporaryErrorAndCloseOfThePeerListenerAreNoWarning(t *testing.T) {
	t.Parallel()
	l := &lateListener{Listener: newCountedListener(t), again: make(chan struct{})}
	m := startListening(t, embed.Config{PeerListener: l})
	eventually(t, "the member accepts again", func() bool { return isClosed(l.again) })
	if err := m.Node().Close(); err != nil { // as after a failure; m.Close would hide all warnings
		t.Fatal(err)
	}
	if _, text := health(m); strings.Contains(text, listenerWarning) {
		t.Errorf("health says %q", text)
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

func TestPeersWithoutAnAddressAreServed(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	s.adjust = func(cfg *embed.Config) { cfg.PeerListener = anonymousListener{cfg.PeerListener} }
	s.start("n1", "n2")
}

func TestPeerWithoutAnAddressKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := startListening(t, embed.Config{PeerListener: proxied{tcp}})
	var last net.Conn
	for range 2 { // the first stays silent
		conn, err := net.Dial("tcp", m.PeerAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		last = conn
	}
	_ = last.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := last.Write([]byte{0}); err != nil {
		t.Fatal(err)
	}
	if _, err := last.Read(make([]byte, 1)); err != nil { // a server of HTTP/2 speaks first
		t.Errorf("the member does not answer the second peer: %v", err)
	}
}
