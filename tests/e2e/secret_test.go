package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
)

var fixedFlag = flag.Bool("e2e.fixed", false, "TestTorture and TestSoak run fixed members without TLS, instead of Join with a secret")

// dialWithSecret connects with a certificate like that of `raftlock cert`, or without TLS if the secret is empty.
func dialWithSecret(text string, cfg client.Config) (client.Client, error) {
	if text == "" {
		return client.Dial(cfg)
	}
	keys, err := secret.Parse(text)
	if err != nil {
		return nil, err
	}
	files, err := keys.Client("program", time.Now().AddDate(1, 0, 0))
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(files.Cert, files.Key)
	if err != nil {
		return nil, err
	}
	cfg.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	cfg.TLS.RootCAs.AppendCertsFromPEM(files.CA)
	return client.Dial(cfg)
}
