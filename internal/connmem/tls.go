package connmem

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
)

const (
	// parsed is how much a certificate can grow when it is parsed: two bytes can stand for a URL.
	parsed = 80
	// usualSpare is how many bytes of a chain may prove nothing, without a cost.
	usualSpare = 2 << 10
	// usualHandshake is how many bytes a client may always send in its handshake.
	usualHandshake = 8 << 10
)

// WatchTLS is Watch for a connection with TLS. TLS keeps every certificate that the client
// has sent. Those outside the verified chain can have any content, so they count.
func (b *Budget) WatchTLS(plain net.Conn, socket io.Closer, caller string, state *tls.ConnectionState) net.Conn {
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

// Handshake is a socket on which TLS is about to begin. TLS parses a chain before it knows who
// has sent it. So large handshakes share an allowance, and fail when it is used up. It is
// apart from the budget: strangers must not get the connections of others closed.
type Handshake struct {
	net.Conn
	budget *Budget
	read   int64
	cost   int64 // in the allowance
	over   bool
}

// Handshake returns socket, counted until End is called.
func (b *Budget) Handshake(socket net.Conn) *Handshake { return &Handshake{Conn: socket, budget: b} }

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
	if h.cost += more; h.budget.handshakes.Add(more) > h.budget.limit/2 {
		return 0, errHandshakes
	}
	return n, err
}

// End is for the goroutine of the handshake, when that is over.
func (h *Handshake) End() {
	h.over = true
	h.budget.handshakes.Add(-h.cost)
}
