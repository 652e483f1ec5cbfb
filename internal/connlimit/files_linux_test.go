package connlimit

import (
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// The test lowers a limit of the whole process, so it must not be parallel.
func TestWrappedConnectionTakesNoFileThatIsKept(t *testing.T) {
	const limit = 128
	tcp, _ := listen(t, MaxOpen)
	l := New(wrapping{tcp.Listener}, nil)
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Setrlimit(unix.RLIMIT_NOFILE, &before) })
	dial(t, l) // there is still room
	for range limit - kept(limit) {
		file, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	go func() {
		_, _ = client.Read(make([]byte, 1)) // it ends with the refusal
		_ = l.Close()
	}()
	if server, err := l.Accept(); err == nil {
		_ = server.Close()
		t.Error("a connection has got one of the last files")
	}
}
