package callstream

import (
	"net"
	"testing"

	"google.golang.org/grpc/peer"
)

// All clients of a Unix socket have the same address.
func TestClientsOfAUnixSocketHaveTheirOwnShares(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listener, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var s Server
	for range 2 {
		dialed, err := net.Dial("unix", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer dialed.Close()
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: accepted.RemoteAddr()})
		s.connect(ctx)
		if c, _ := s.connect(ctx); c.streams != 2 {
			t.Errorf("%d streams have one share, want the two of the connection", c.streams)
		}
	}
}
