package httpserver

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// oneConn is a listener that accepts one connection, and then fails.
type oneConn struct {
	net.Listener
	conn net.Conn
}

func (l *oneConn) Close() error { return nil }

func (l *oneConn) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func TestHTTPEndsASlowBodyButNoStream(t *testing.T) {
	for request, want := range map[string]time.Duration{
		"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n": 30 * time.Second,
		"GET / HTTP/1.1\r\nHost: a\r\n\r\n":                       time.Hour,
	} {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Second) // net/http pauses after a body that it has not read to its end
			near, far := net.Pipe()
			defer near.Close()
			ended, begun := make(chan struct{}), time.Now()
			server := newHTTPServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				defer close(ended)
				if _, err := io.ReadAll(r.Body); err == nil {
					<-r.Context().Done()
				}
			}), slog.New(slog.DiscardHandler))
			_ = server.Serve(&oneConn{conn: far}) // it returns after the connection is accepted
			_, err := io.WriteString(near, request)
			noError(t, err)
			select {
			case <-ended:
			case <-time.After(time.Hour):
			}
			if got := time.Since(begun); got != want {
				t.Errorf("%q lasted %v, want %v", request, got, want)
			}
		})
	}
}
