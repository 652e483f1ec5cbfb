package peerwire

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/internal/certs"
)

// acceptorCreds are the accepting end's credentials; they tell the call on
// which link it came.
type acceptorCreds struct {
	credentials.TransportCredentials
}

// newAcceptorCreds tells refused why a handshake has failed: gRPC tells nobody.
func newAcceptorCreds(source *certs.Source, refused func(net.Addr, error)) acceptorCreds {
	if source == nil {
		return acceptorCreds{insecure.NewCredentials()}
	}
	return acceptorCreds{source.Credentials(refused)}
}

// linkInfo is the identity that gRPC attaches to a call, and the link.
type linkInfo struct {
	credentials.AuthInfo
	link *link
}

func (c acceptorCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	accepted, ok := raw.(*link)
	if !ok {
		return nil, nil, errForeignConn
	}
	return conn, linkInfo{info, accepted}, nil
}

func (c acceptorCreds) Clone() credentials.TransportCredentials {
	return acceptorCreds{c.TransportCredentials.Clone()}
}

// speaksFor holds the certificate that a dialler has shown against the host that it must
// prove when it is dialled itself. Like there, it must be good for servers: many
// authorities give clients one that is not. A configuration that does not ask for
// certificates, or does not verify names, is not stricter here.
func speaksFor(config *tls.Config, shown []*x509.Certificate, addr string) error {
	if len(shown) == 0 || config.InsecureSkipVerify {
		return nil
	}
	if !isForServers(shown[0]) {
		return errors.New("the certificate is for clients only")
	}
	return shown[0].VerifyHostname(dialConfig(config, addr).ServerName)
}

func isForServers(cert *x509.Certificate) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 || // for all
		slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}
