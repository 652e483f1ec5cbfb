package testport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestReservedPortRefusesUntilSomebodyListens(t *testing.T) {
	addr := Reserve(t)
	for range 2 {
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial without a listener: %v", err)
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Linux picks among about 7 000 ports. Without the reservation, some 20 of these
// listeners would get one of the 200.
func TestReservedPortIsGivenToNobody(t *testing.T) {
	reserved := map[string]bool{}
	for range 200 {
		reserved[Reserve(t)] = true
	}
	for range 700 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if reserved[l.Addr().String()] {
			t.Errorf("%s was given away", l.Addr())
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
