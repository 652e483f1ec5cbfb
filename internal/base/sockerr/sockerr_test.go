package sockerr

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func TestWinsockNumbersMatchOnlyTheirOwnError(t *testing.T) {
	numbers := map[syscall.Errno]syscall.Errno{syscall.EADDRINUSE: 10048, syscall.ECONNRESET: 10054, syscall.ECONNREFUSED: 10061}
	for errno, number := range numbers {
		for _, cause := range []syscall.Errno{errno, number} {
			err := &net.OpError{Op: "dial", Err: os.NewSyscallError("connectex", cause)}
			for target := range numbers {
				if got := Is(err, target); got != (target == errno) {
					t.Errorf("Is(%v, %v) = %t", err, target, got)
				}
			}
		}
	}
}

func TestBusyPort(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := net.Listen("tcp", first.Addr().String()); !Is(err, syscall.EADDRINUSE) {
		t.Errorf("a second listener gets %v", err)
	}
}
