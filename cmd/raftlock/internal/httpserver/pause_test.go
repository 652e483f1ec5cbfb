package httpserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// While net/http has a connection, it keeps the request and the client's certificates.
// The limits of the port count only open connections.
func TestHTTPPausesOnlyWhileTheConnectionIsOpen(t *testing.T) {
	for status, request := range map[string]string{
		"404": "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\n",
		"200": "OPTIONS * HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\n" + strings.Repeat("a", 8<<10),
		"431": "GET / HTTP/1.1\r\nHost: a\r\nA: " + strings.Repeat("a", 4*MaxProbeHeaders),
	} {
		for _, secure := range []bool{false, true} {
			for _, closedAfter := range []time.Duration{time.Millisecond, time.Hour} {
				synctest.Test(t, func(t *testing.T) {
					answer, kept := keptAfter(t, request, secure, closedAfter)
					if !strings.HasPrefix(answer, "HTTP/1.1 "+status) || kept != min(closedAfter, lastPause) {
						t.Errorf("status %s, TLS %v, closed after %v: net/http keeps the connection for %v, and answers %q", status, secure, closedAfter, kept, answer)
					}
				})
			}
		}
	}
}

// keptAfter sends request, and tells how long net/http keeps the connection. The port closes that after closedAfter.
func keptAfter(t *testing.T, request string, secure bool, closedAfter time.Duration) (answer string, kept time.Duration) {
	t.Helper()
	log, port := slog.New(slog.DiscardHandler), pipePort{conns: make(chan net.Conn)}
	limited := connlimit.NewSide(port, log)
	near, far := net.Pipe()
	defer near.Close()
	l, conn := net.Listener(limited), near
	if secure {
		ca := certtest.NewCA(t, "ca")
		l = listenTLS(limited, ca.OneSided(t, "n1"), log)
		conn = tls.Client(near, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"})
	}
	released := make(chan time.Time, 1)
	server := newHTTPServer(http.NotFoundHandler(), log)
	server.MaxHeaderBytes = MaxProbeHeaders
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			released <- time.Now()
		}
	}
	defer serveOn(server, l)()
	port.conns <- far
	begun := time.Now()
	defer time.AfterFunc(closedAfter, limited.CloseConns).Stop()
	go io.WriteString(conn, request)
	text, _ := io.ReadAll(conn) // TLS may end without its last message
	return string(text), (<-released).Sub(begun)
}
