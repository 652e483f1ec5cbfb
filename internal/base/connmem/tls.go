package connmem

import (
	"crypto/tls"
	"errors"
	"net"
)

const (
	// parsed is how much a certificate can grow when it is parsed: two bytes can stand for a URL.
	parsed = 80
	// usualSpare is how many bytes of a chain may prove nothing, without a cost.
	usualSpare = 2 << 10
	// The first usualHello bytes of a handshake can hold few certificates, and grow only by
	// parsedHello. Otherwise a crowd of honest clients would not fit.
	usualHello, parsedHello = 2 << 10, 32
	// Each byte of a handshake beyond usualHandshake can stay as handshakeCopies bytes: in a
	// buffer that never shrinks, and in its message.
	usualHandshake, handshakeCopies = 8 << 10, 4
	// timestampCost is a signed certificate timestamp in its list. A client needs three bytes for one.
	timestampCost = 32
	// maxWithoutData is how much TLS may read until it has data. A record has at most 18 KiB.
	maxWithoutData = 32 << 10
)

// WatchTLS is Watch for a connection with TLS, whose handshake has ended.
func (b *Budget) WatchTLS(plain net.Conn, socket *Handshake, caller string, state *tls.ConnectionState) Conn {
	return b.watch(&secured{plain, socket}, socket, caller, keptByTLS(socket.read, state))
}

// errNoData is for a client that sends much to TLS itself. Even after the handshake, TLS collects
// up to 256 KiB of a message before it refuses it. Nothing counts that.
var errNoData = errors.New("too many TLS records carry no data")

// secured is TLS over a socket. Each Read may take only a few records from that.
type secured struct {
	net.Conn
	socket *Handshake
}

func (s *secured) Read(p []byte) (int, error) { return s.socket.ReadData(s.Conn, p) }

// ReadData reads from the TLS over h, after its handshake. It fails if too many records carry no
// data. Only data renews that allowance, because net/http reads again after a timeout.
func (h *Handshake) ReadData(plain net.Conn, p []byte) (int, error) {
	if h.stopAt == 0 {
		h.stopAt = h.read + maxWithoutData
	}
	n, err := plain.Read(p)
	if n > 0 {
		h.stopAt = 0
	}
	return n, err
}

// keptByTLS is what TLS keeps of a handshake of so many bytes. It keeps every certificate that the
// client has sent. Those outside the verified chain can have any content, so they count as parsed.
func keptByTLS(bytes int64, state *tls.ConnectionState) int64 {
	spare := -usualSpare
	for _, cert := range state.PeerCertificates {
		spare += len(cert.Raw)
	}
	if len(state.VerifiedChains) > 0 {
		for _, cert := range state.VerifiedChains[0] {
			spare -= len(cert.Raw)
		}
	}
	return int64(parsed*max(0, spare)+timestampCost*len(state.SignedCertificateTimestamps)) +
		handshakeCopies*max(0, bytes-usualHandshake)
}

// Handshake is a socket on which TLS is about to begin. TLS parses a chain before it knows who
// has sent it. So handshakes have a budget of their own: strangers must not get the
// connections of others closed. If it is used up, the host that takes most loses handshakes.
type Handshake struct {
	net.Conn
	account *conn // only books; no bytes pass through it
	read    int64
	stopAt  int64 // no Read begins after so many bytes; 0 is no limit
	over    bool
}

// Handshake returns socket, counted until End is called.
func (b *Budget) Handshake(socket net.Conn) *Handshake {
	host, _, _ := net.SplitHostPort(socket.RemoteAddr().String()) // empty if it has none
	return &Handshake{Conn: socket, account: b.handshakes.watch(nil, socket, "from "+host, 0)}
}

// Read implements net.Conn.
func (h *Handshake) Read(p []byte) (int, error) {
	if h.stopAt > 0 && h.read >= h.stopAt {
		return 0, errNoData
	}
	n, err := h.Conn.Read(p)
	if h.read += int64(n); h.over {
		return n, err
	}
	if closed := h.account.update(func() error {
		h.account.chain = parsedHello*min(h.read, usualHello) + parsed*max(0, h.read-usualHello)
		return nil
	}); closed != nil {
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: closed} // as from a socket: TLS has not failed
	}
	return n, err
}

// End is for the goroutine of the handshake, when that is over.
func (h *Handshake) End() {
	h.over = true
	h.account.leave()
}

// EndAndKeep is End for a connection that WatchTLS cannot count. TLS keeps the chain, so the
// handshake counts until gone is closed.
func (h *Handshake) EndAndKeep(gone <-chan struct{}) {
	h.over = true
	go func() {
		<-gone
		h.account.leave()
	}()
}
