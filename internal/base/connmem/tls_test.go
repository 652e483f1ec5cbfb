package connmem

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// remote is a script with an address.
type remote struct {
	script
	host byte
}

func (r *remote) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, r.host)} }

// shake returns a handshake in which size bytes have arrived.
func shake(budget *Budget, host byte, size int) *Handshake {
	r := &remote{host: host}
	r.bytes.Write(make([]byte, size))
	h := budget.Handshake(r)
	_, _ = io.Copy(io.Discard, h) // it fails if there is no room
	return h
}

// stillOpen counts the handshakes whose sockets are open.
func stillOpen(handshakes ...*Handshake) (n int64) {
	for _, h := range handshakes {
		if !h.Conn.(*remote).closed {
			n++
		}
	}
	return n
}

// A stranger needs no key. It shows the member's own certificate with junk behind it, and falls silent.
func TestStalledHandshakesAreBounded(t *testing.T) {
	for _, size := range []int{7 << 10, 32 << 10} {
		for _, hosts := range []int{1, 4, 200} {
			budget := newBudget(16<<20, nil)
			before := shake(budget, 255, 4<<10)
			var stalled []*Handshake
			for i := range 200 {
				stalled = append(stalled, shake(budget, byte(i%hosts), size))
			}
			if cost := stillOpen(stalled...) * parsed * int64(size-usualHello); cost > budget.limit || cost < budget.limit/2 {
				t.Errorf("%d hosts take %d bytes beside a budget of %d", hosts, cost, budget.limit)
			}
			if stillOpen(before, shake(budget, 254, 4<<10)) != 2 {
				t.Errorf("%d hosts leave no room for the handshakes of others", hosts)
			}
		}
	}
}

func TestCrowdOfHellosFitsIntoASmallBudget(t *testing.T) {
	const clients, hello = 300, 1600
	budget := newBudget(16<<20, nil)
	var crowd []*Handshake
	for range clients {
		crowd = append(crowd, shake(budget, 1, hello))
	}
	if open := stillOpen(crowd...); open != clients {
		t.Errorf("%d of %d handshakes are left", open, clients)
	}
}

func TestHandshakesStopCounting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget, gone := newBudget(16<<20, nil), make(chan struct{})
		shake(budget, 1, 4<<10).EndAndKeep(gone)
		kept := budget.handshakes.used.Load()
		shake(budget, 1, 4<<10).End()
		if synctest.Wait(); kept == 0 || budget.handshakes.used.Load() != kept {
			t.Errorf("%d bytes count, want the %d of the kept handshake", budget.handshakes.used.Load(), kept)
		}
		close(gone)
		if synctest.Wait(); budget.handshakes.used.Load() != 0 || len(budget.handshakes.conns) != 0 {
			t.Error("a handshake counts after its connection has gone")
		}
	})
}

// stuck is TLS whose client has asked for new keys, and does not read them. Its Close waits for the socket.
type stuck struct{ net.Conn }

func (s stuck) Close() error {
	_, err := s.Write([]byte("goodbye"))
	return err
}

// gRPC ends the calls of a connection only after Close has returned.
func TestCloseDoesNotWaitForTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, client := net.Pipe()
		defer client.Close()
		budget := newBudget(100*callCost, nil)
		c := budget.Watch(stuck{socket}, socket, "billing")
		c.CountCalls(1)
		closed := make(chan error, 1)
		go func() { closed <- c.Close() }()
		synctest.Wait()
		if used := budget.used.Load(); used != callCost {
			t.Errorf("an open call costs %d bytes while Close waits, want %d", used, callCost)
		}
		select {
		case <-closed:
		case <-time.After(time.Minute):
			t.Fatal("Close waits for a client that does not read")
		}
		if used := budget.used.Load(); used != 0 {
			t.Errorf("the closed connection costs %d bytes", used)
		}
	})
}
