package peerwire

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
)

func TestSplitServesAClientBehindSilentConnections(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	forPeers, forClients := Split(port)
	defer forPeers.Close()
	var conns []net.Conn
	for range connlimit.MaxStrangers() + 1 {
		conn, err := net.Dial("tcp", port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	const text = "what no peer would say"
	last := conns[len(conns)-1]
	_, _ = io.WriteString(last, text)
	_ = last.Close()
	accepted, err := forClients.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if got, err := io.ReadAll(accepted); string(got) != text {
		t.Errorf("read %q, %v", got, err)
	}
	_ = conns[0].SetReadDeadline(time.Now().Add(defaultLimits.opening / 2))
	if _, err := conns[0].Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the oldest silent connection is still open")
	}
}
