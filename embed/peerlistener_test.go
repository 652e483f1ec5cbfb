package embed_test

import (
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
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
