package hostile

import (
	"io"
	"net"
	"runtime"
	"syscall"
	"testing"
	"weak"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/embed"
)

// resetting accepts connections that their clients have reset already.
type resetting struct {
	net.Listener
	accepted chan weak.Pointer[resetConn]
}

type resetConn struct{ net.Conn }

func (*resetConn) Write([]byte) (int, error) { return 0, syscall.ECONNRESET }

func (l resetting) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &resetConn{socket}
	l.accepted <- weak.Make(c)
	return c, nil
}

// Without a write buffer, gRPC's greeting can fail. Then gRPC closes only the socket.
func TestConnectionWhoseGreetingFailsIsNotKept(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener := resetting{plain, make(chan weak.Pointer[resetConn], 1)}
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", Standalone: true, DataDir: t.TempDir(), ClientListener: listener,
		ServerOptions: []grpc.ServerOption{grpc.WriteBufferSize(0)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	_, _ = io.Copy(io.Discard, dial(t, &member{Member: m}))
	conn := <-listener.accepted
	for range 1000 {
		if runtime.GC(); conn.Value() == nil {
			return
		}
	}
	t.Error("the member keeps a connection that is closed")
}
