package connmem

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
)

const (
	// parsed is how much a certificate can grow when it is parsed: two bytes can stand for a URL.
	parsed = 80
	// usualSpare is how many bytes of a chain may prove nothing, without a cost.
	usualSpare = 2 << 10
	// usualHandshake is how many bytes a client may always send in its handshake.
	usualHandshake = 8 << 10
	// hostShare is how many times as much as it leaves for others a host may take of the allowance.
	hostShare = 3
)

// WatchTLS is Watch for a connection with TLS. TLS keeps every certificate that the client
// has sent. Those outside the verified chain can have any content, so they count.
func (b *Budget) WatchTLS(plain net.Conn, socket io.Closer, caller string, state *tls.ConnectionState) Conn {
	spare := -usualSpare
	for _, cert := range state.PeerCertificates {
		spare += len(cert.Raw)
	}
	if len(state.VerifiedChains) > 0 {
		for _, cert := range state.VerifiedChains[0] {
			spare -= len(cert.Raw)
		}
	}
	return b.watch(plain, socket, caller, parsed*int64(max(0, spare)))
}

// errHandshakes ends a handshake for which there is no room.
var errHandshakes = errors.New("there is no room for more large handshakes")

// allowance is the memory for large handshakes. One host cannot take all of it.
type allowance struct {
	mu    sync.Mutex
	left  int64
	taken map[string]int64 // by host
}

// take reports whether there is room. If not, it takes nothing.
func (a *allowance) take(host string, cost int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.taken[host]+cost > hostShare*(a.left-cost) {
		return false
	}
	a.left -= cost
	a.taken[host] += cost
	return true
}

func (a *allowance) giveBack(host string, cost int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.left += cost
	if a.taken[host] -= cost; a.taken[host] == 0 {
		delete(a.taken, host)
	}
}

// Handshake is a socket on which TLS is about to begin. TLS parses a chain before it knows who
// has sent it. So large handshakes share an allowance, and fail when it is used up. It is
// apart from the budget: strangers must not get the connections of others closed.
type Handshake struct {
	net.Conn
	budget *Budget
	host   string
	read   int64
	cost   int64 // in the allowance
	over   bool
}

// Handshake returns socket, counted until End is called.
func (b *Budget) Handshake(socket net.Conn) *Handshake {
	host, _, _ := net.SplitHostPort(socket.RemoteAddr().String()) // empty if it has none
	return &Handshake{Conn: socket, budget: b, host: host}
}

// Read implements net.Conn.
func (h *Handshake) Read(p []byte) (int, error) {
	if h.over {
		return h.Conn.Read(p)
	}
	if usual := usualHandshake - h.read; usual > 0 { // TLS reads ahead, and calls must not count
		n, err := h.Conn.Read(p[:min(int64(len(p)), usual)])
		h.read += int64(n)
		return n, err
	}
	n, err := h.Conn.Read(p)
	more := parsed * int64(n)
	if n > 0 && !h.budget.handshakes.take(h.host, more) {
		return 0, errHandshakes
	}
	h.cost += more
	return n, err
}

// End is for the goroutine of the handshake, when that is over.
func (h *Handshake) End() {
	h.over = true
	h.budget.handshakes.giveBack(h.host, h.cost)
}

// EndAndKeep is End for a connection that WatchTLS cannot count. TLS keeps the chain, so the
// handshake stays in the allowance until gone is closed.
func (h *Handshake) EndAndKeep(gone <-chan struct{}) {
	if h.over = true; h.cost > 0 {
		go func() {
			<-gone
			h.budget.handshakes.giveBack(h.host, h.cost)
		}()
	}
}
