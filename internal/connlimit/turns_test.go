package connlimit

import (
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// greeted returns a handshake to which its client has sent n bytes, and the client's end.
// All pipes are of one host.
func greeted(turns *Turns, n int) (*Handshake, net.Conn) {
	near, far := net.Pipe()
	go func() { _, _ = near.Write(make([]byte, n)) }() // it fails if the handshake does
	return turns.Begin(far, nil), near
}

// A client can make a session ticket larger than the socket's buffer, and never read it.
func TestHandshakeThatCannotWriteGivesUpItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewTurns()
		stuck, deaf := greeted(turns, 1)
		defer deaf.Close()
		_, _ = stuck.Read(make([]byte, 1))
		written := make(chan error, 1)
		go func() {
			defer stuck.End()
			_, err := stuck.Write([]byte("ticket"))
			written <- err
		}()
		other, _ := greeted(turns, 1)
		begun := time.Now()
		if _, err := other.Read(make([]byte, 1)); err != nil || time.Since(begun) >= time.Second {
			t.Errorf("another handshake has waited for %v: %v", time.Since(begun), err)
		}
		_, _ = deaf.Read(make([]byte, 100))
		if synctest.Wait(); len(written) > 0 {
			t.Error("two handshakes of one host compute at a time")
		}
		other.End()
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}

// After a restart, all clients behind a proxy connect at once. If each turn went to a handshake
// whose client has given up, none would ever get through.
func TestCrowdOfOneHostGetsThrough(t *testing.T) {
	const clients, cost, dialTimeout, backoff = 200, 100 * time.Millisecond, 5 * time.Second, 3 * time.Second
	const reads = 3 // TLS takes the hello in two parts, and then the client's answer
	for costly := range reads {
		synctest.Test(t, func(t *testing.T) {
			turns, end := NewTurns(), time.Now().Add(3*clients*cost)
			var all sync.WaitGroup
			connect := func() bool {
				h, near := greeted(turns, reads)
				defer near.Close()
				done := make(chan struct{})
				all.Go(func() {
					defer h.End()
					for i := range reads {
						if _, err := h.Read(make([]byte, 1)); err != nil {
							return
						}
						if i == costly {
							time.Sleep(cost)
						}
					}
					close(done)
				})
				select {
				case <-done:
					return true
				case <-time.After(dialTimeout):
					return false
				}
			}
			var connected atomic.Int32
			for range clients {
				all.Go(func() {
					for ; time.Now().Before(end); time.Sleep(rand.N(backoff)) {
						if connect() {
							connected.Add(1)
							return
						}
					}
				})
			}
			if all.Wait(); connected.Load() < clients {
				t.Errorf("read %d is costly: %d of %d clients have connected", costly+1, connected.Load(), clients)
			}
		})
	}
}

// ofHost is a connection from one of many hosts.
type ofHost struct {
	net.Conn
	number byte
}

func (c ofHost) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.number)} }

// The member's goroutines wait for a processor behind all handshakes that compute. With 32 of
// them on two processors, strangers without a certificate left a cluster without a leader.
func TestHandshakesOfManyHostsDoNotOutnumberTheProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for processors, want := range map[int]int32{1: 2, 2: 2, 4: 4} { // with one turn, one host could delay all
		runtime.GOMAXPROCS(processors)
		synctest.Test(t, func(t *testing.T) {
			turns, computed := NewTurns(), make(chan struct{})
			var computing atomic.Int32
			for host := range byte(40) {
				near, far := net.Pipe()
				go func() { _, _ = near.Write([]byte{0}) }() // the handshake reads it
				go func() {
					h := turns.Begin(ofHost{far, host}, nil)
					defer h.End()
					if _, err := h.Read(make([]byte, 1)); err != nil {
						t.Error(err)
					}
					computing.Add(1)
					<-computed
				}()
			}
			if synctest.Wait(); computing.Load() != want {
				t.Errorf("%d handshakes compute on %d processors, want %d", computing.Load(), processors, want)
			}
			close(computed)
			synctest.Wait()
		})
	}
}
