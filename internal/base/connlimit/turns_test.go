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

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// greeted returns a handshake to which its client has sent a byte, and the client's end.
// All pipes are of one host.
func greeted(turns *Turns) (*Handshake, net.Conn) {
	near, far := net.Pipe()
	go func() { _, _ = near.Write(make([]byte, 1)) }() // it fails if the handshake does
	return turns.Begin(far, nil), near
}

// A client can make a session ticket larger than the socket's buffer, and never read it.
func TestHandshakeThatCannotWriteGivesUpItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewTurns()
		stuck, deaf := greeted(turns)
		defer deaf.Close()
		_, _ = stuck.Read(make([]byte, 1))
		written := make(chan error, 1)
		go func() {
			defer stuck.End()
			_, err := stuck.Write([]byte("ticket"))
			written <- err
		}()
		other, _ := greeted(turns)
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
func TestCrowdOfOneHostGetsThrough(t *testing.T) { crowdGetsThrough(t, 1) }

// The same holds if each client has a host of its own, or shares it with a few.
func TestCrowdOfManyHostsGetsThrough(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	crowdGetsThrough(t, 50)
	crowdGetsThrough(t, 200)
}

func crowdGetsThrough(t *testing.T, hosts int) {
	const clients, cost, backoff = 200, 100 * time.Millisecond, 3 * time.Second
	for costly := range handshakeReads {
		synctest.Test(t, func(t *testing.T) {
			c, end := crowd{turns: NewTurns(), costly: costly, cost: cost}, time.Now().Add(3*clients*cost)
			var connected atomic.Int32
			for client := range clients {
				random := rand.New(rand.NewPCG(testsize.FirstSeed(), uint64(client)))
				c.all.Go(func() {
					for ; time.Now().Before(end); time.Sleep(time.Duration(random.Int64N(int64(backoff)))) {
						if c.connect(byte(client % hosts)) {
							connected.Add(1)
							return
						}
					}
				})
			}
			if c.all.Wait(); connected.Load() < clients {
				t.Errorf("%d hosts, read %d is costly: %d of %d clients have connected", hosts, costly+1, connected.Load(), clients)
			}
		})
	}
}

const handshakeReads = 3 // TLS takes the hello in two parts, and then the client's answer

// crowd makes handshakes in which one of the reads is followed by work.
type crowd struct {
	turns  *Turns
	costly int
	cost   time.Duration
	all    sync.WaitGroup
}

// connect reports whether a handshake ends before its client gives up.
func (c *crowd) connect(host byte) bool {
	const dialTimeout = 5 * time.Second
	h, done := c.turns.Begin(ofHost{arrived{}, host}, nil), make(chan struct{})
	c.all.Go(func() {
		defer h.End()
		for i := range handshakeReads {
			if _, err := h.Read(make([]byte, 1)); err != nil {
				return
			}
			if i == c.costly {
				time.Sleep(c.cost)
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

// arrived is a connection whose bytes are in the socket. They stay when the client has gone.
type arrived struct{ net.Conn }

func (arrived) Read(p []byte) (int, error) { return len(p), nil }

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
				go func() {
					h := turns.Begin(ofHost{arrived{}, host}, nil)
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
