package connlimit

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
)

// A client chooses the name of its Unix socket. As many hosts, it would get the shares of all.
func TestClientOfAUnixSocketCannotPoseAsAHost(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	socket, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	l := New(socket, nil)
	defer l.Close()
	accept := func(from net.Listener, name string) net.Conn {
		client, err := net.DialUnix("unix", &net.UnixAddr{Name: name}, &net.UnixAddr{Name: "socket"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		server, err := from.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return server
	}
	for name, want := range map[string]string{"10.0.0.7:4000": "@", "billing": "billing"} {
		server := accept(l, name)
		defer server.Close()
		if host, from := server.(*Conn).Host(), server.RemoteAddr().String(); host != "" || from != want {
			t.Errorf("the socket %q has host %q and address %q, want none and %q", name, host, from, want)
		}
	}
	var log bytes.Buffer
	newListener(socket, slog.New(slog.NewTextHandler(&log, nil)), 0).admit(accept(socket, "10.0.0.8:4000"))
	if !strings.Contains(log.String(), "client=@") {
		t.Errorf("the refusal is logged as %s", &log)
	}
}
