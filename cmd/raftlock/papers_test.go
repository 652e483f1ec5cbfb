package main

import (
	"crypto/tls"
	"testing"
)

// A certificate that is renewed on disk is shown to the next client, without a restart.
func TestServeUsesRenewedCertificates(t *testing.T) {
	t.Parallel()
	own := newPapers(t, "locks.example")
	c := newCrew(t, 1, "--client-cert", own.cert, "--client-key", own.key)
	c.start("n1")
	c.ready("n1")
	shown := func() int64 {
		t.Helper()
		roots := own.server(t).ClientCAs
		conn, err := tls.Dial("tcp", c.clients["n1"], &tls.Config{ServerName: "locks.example", RootCAs: roots, NextProtos: []string{"h2"}})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	if got := shown(); got != 2 {
		t.Errorf("it shows certificate %d", got)
	}
	own.renew(3)
	if got := shown(); got != 3 {
		t.Errorf("after the renewal it shows certificate %d", got)
	}
	c.stop("n1")
}
