package peerwire

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// acceptorCreds are the accepting end's credentials; they tell the call on
// which link it came.
type acceptorCreds struct {
	credentials.TransportCredentials
	turns   *connlimit.Turns
	refused func(net.Addr, error)
}

// newAcceptorCreds tells refused why a handshake has failed, or a stranger was cut off: gRPC tells nobody.
func newAcceptorCreds(source *certs.Source, refused func(net.Addr, error)) acceptorCreds {
	if source == nil {
		return acceptorCreds{insecure.NewCredentials(), connlimit.NewTurns(), refused}
	}
	return acceptorCreds{source.Credentials(refused), connlimit.NewTurns(), refused}
}

// linkInfo is the identity that gRPC attaches to a call, and the link.
type linkInfo struct {
	credentials.AuthInfo
	link *link
}

// handshakeBytes is what a stranger may send until TLS has checked its certificate. A chain
// can take 80 times its size when it is parsed.
const handshakeBytes = 32 << 10

func (c acceptorCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	accepted, ok := raw.(*link)
	if !ok {
		return nil, nil, errForeignConn
	}
	if accepted.findHost != nil {
		accepted.findHost()
	}
	allowed := accepted.allowance.Load()
	accepted.allowance.Store(min(allowed, handshakeBytes))
	if c.Info().SecurityProtocol == "tls" {
		raw = countRecords(raw, accepted)
	}
	socket := c.turns.Begin(raw, accepted.gone)
	conn, info, err := c.TransportCredentials.ServerHandshake(socket)
	socket.End()
	if err != nil {
		return nil, nil, err
	}
	accepted.allowance.Store(allowed)
	accepted.refused = c.refused
	return &wholeFrames{Conn: countFrames(conn, accepted)}, linkInfo{info, accepted}, nil
}

func (c acceptorCreds) Clone() credentials.TransportCredentials {
	return acceptorCreds{c.TransportCredentials.Clone(), c.turns, c.refused}
}

// Check says what a peer's certificate must name. Without TLS nothing is checked.
type Check int

const (
	// CheckHost wants the host of the member's address, or the ServerName if one is set.
	CheckHost Check = iota
	// CheckName wants that, and the member's name as common name or DNS name.
	CheckName
	// CheckNothing takes whoever passes the handshake.
	CheckNothing
)

// speaksFor checks a peer's certificate against the member that the peer claims to be. The
// certificate must be valid for servers also if the peer has dialled: many CAs give
// clients one that is not.
func (t *Transport) speaksFor(state *tls.ConnectionState, name, addr string) error {
	if t.check == CheckNothing {
		return nil
	}
	if len(state.VerifiedChains) == 0 {
		return errors.New("it has no verified certificate")
	}
	cert := state.VerifiedChains[0][0]
	if !slices.ContainsFunc(state.VerifiedChains, allForServers) {
		return errors.New("the certificate is for clients only")
	}
	if t.check == CheckName && cert.Subject.CommonName != name && !slices.Contains(cert.DNSNames, name) {
		return fmt.Errorf("the certificate of %q does not name the member %q", cert.Subject.CommonName, name)
	}
	return cert.VerifyHostname(dialConfig(t.tls.Config(), addr).ServerName)
}

// allForServers looks at the CAs too: one that is for clients only cannot vouch for a server.
func allForServers(chain []*x509.Certificate) bool {
	return !slices.ContainsFunc(chain, func(cert *x509.Certificate) bool { return !isForServers(cert) })
}

func isForServers(cert *x509.Certificate) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 || // for all
		slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}
