package httpserver

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// headerLimit is how long a client may take for its TLS handshake, and for the headers of a request.
const headerLimit = 5 * time.Second

// idleLimit is how long a connection stays open between two requests.
const idleLimit = time.Minute

// How many bytes the headers of a request may have; net/http allows up to 8 KiB more. Parsed headers
// can take 25 times their size. A browser may send cookies, but a probe needs few headers.
const MaxPageHeaders, MaxProbeHeaders = 32 << 10, 4 << 10

// Listen serves handler at addr, if there is one, until it is stopped.
// secure is nil for plain HTTP.
func Listen(flag, addr string, secure *tls.Config, maxHeaders int, handler http.Handler, log *slog.Logger) (stop func(), err error) {
	// A flood here must not take all files of the process, and keep clients out of their port.
	return listen(flag, addr, secure, maxHeaders, handler, log, connlimit.NewSide)
}

// ListenAPI is Listen for the HTTP API. Each waiting request has a connection, so the port
// takes as many as the client port. memory is the member's, or 0.
func ListenAPI(flag, addr string, secure *tls.Config, memory int64, handler http.Handler, log *slog.Logger) (stop func(), err error) {
	return listen(flag, addr, secure, MaxProbeHeaders, handler, log, func(l net.Listener, log *slog.Logger) *connlimit.Listener {
		return connlimit.New(l, log).Within(memory).GroupByHost()
	})
}

func listen(flag, addr string, secure *tls.Config, maxHeaders int, handler http.Handler, log *slog.Logger,
	limit func(net.Listener, *slog.Logger) *connlimit.Listener,
) (stop func(), err error) {
	if addr == "" {
		return func() {}, nil
	}
	plain, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for %s: %w", flag, err)
	}
	limited := limit(plain, log)
	l, scheme := net.Listener(limited), "http://"
	if secure != nil {
		l, scheme = listenTLS(limited, secure, log), "https://"
	}
	log.Info("listening for HTTP", "flag", flag, "url", scheme+plain.Addr().String())
	server := newHTTPServer(handler, log)
	server.MaxHeaderBytes = maxHeaders
	return serveOn(server, l), nil
}

// serveOn serves until it is stopped.
func serveOn(server *http.Server, l net.Listener) (stop func()) {
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(pausingListener{l}) // it ends when it is closed
	}()
	return func() {
		_ = server.Close() // nothing is lost with it
		<-served
	}
}

// newHTTPServer returns a server that gives up on slow clients.
func newHTTPServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler: handler, ConnState: limitWrites,
		ReadHeaderTimeout: headerLimit, IdleTimeout: idleLimit,
		ReadTimeout:  30 * time.Second,                                  // for a request with its body; it does not end the page's stream
		WriteTimeout: time.Minute,                                       // the page's stream moves its own deadline
		ErrorLog:     slog.NewLogLogger(log.Handler(), slog.LevelDebug), // strangers must not fill the log
	}
}

// limitWrites sets a deadline for writes until the next request, because net/http sets none. TLS writes
// while it reads if a client asks for new keys. That would wait without end for one that does not read.
func limitWrites(conn net.Conn, state http.ConnState) {
	if state == http.StateIdle {
		_ = conn.SetWriteDeadline(time.Now().Add(idleLimit + headerLimit)) // it fails if conn is closed
	}
}
