package connmem

import (
	"crypto/tls"
	"io"
	"net"
)

const (
	// parsed is how much a certificate can grow when it is parsed: two bytes can stand for a URL.
	parsed = 80
	// usualSpare is how many bytes of a chain may prove nothing, without a cost.
	usualSpare = 2 << 10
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
