package peerwire

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// Closing the TLS of a host's listener waits for a stranger that does not read: for 5 s, or
// without end if it has asked for new keys. Accept closes strangers, so no member would get in.
func TestClosingALinkSkipsTheTLSOfTheListener(t *testing.T) {
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"TLS":         func(c net.Conn) net.Conn { return c },
		"wrapped TLS": func(c net.Conn) net.Conn { return struct{ net.Conn }{c} },
	} {
		synctest.Test(t, func(t *testing.T) {
			server := build(Config{}, defaultLimits)
			defer server.Close()
			config := certtest.NewCA(t, "test CA").Mutual(t, "member")
			config.ClientAuth, config.SessionTicketsDisabled = tls.NoClientCert, true
			near, far := net.Pipe()
			defer near.Close()
			stranger, err := server.admit(wrap(tls.Server(far, config)), true)
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Write([]byte{1}) }()
			if _, err := stranger.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			stranger.hangUp()
			if waited := time.Since(began); waited > 100*time.Millisecond {
				t.Errorf("%s: closing has waited %v for the stranger", name, waited)
			}
		})
	}
}
