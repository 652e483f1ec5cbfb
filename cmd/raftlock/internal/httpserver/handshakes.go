package httpserver

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/base/connmem"
)

// tlsListener bounds the processor time and the memory of handshakes, as the client port does.
// It makes them itself, because net/http does not say when one is over.
type tlsListener struct {
	*connlimit.Listener
	config  *tls.Config
	turns   *connlimit.Turns
	memory  *connmem.Budget
	callers *certs.Callers // only logs refusals

	greeted chan net.Conn
	open    context.Context // ends with the error of the listener below
}

// listenTLS takes plain over.
func listenTLS(plain *connlimit.Listener, config *tls.Config, log *slog.Logger) net.Listener {
	open, end := context.WithCancelCause(context.Background())
	l := &tlsListener{
		Listener: plain, config: config, turns: connlimit.NewTurns(), memory: connmem.New(0, log),
		greeted: make(chan net.Conn), open: open, callers: &certs.Callers{Log: log},
	}
	go func() {
		for {
			raw, err := plain.Accept()
			if err != nil {
				end(err)
				return
			}
			go l.greet(raw.(*connlimit.Conn))
		}
	}()
	return l
}

func (l *tlsListener) greet(raw *connlimit.Conn) {
	ctx, cancel := context.WithTimeout(l.open, headerLimit)
	defer cancel()
	inTurns := l.turns.Begin(raw, raw.Gone())
	socket := l.memory.Handshake(inTurns)
	conn := tls.Server(socket, l.config)
	err := conn.HandshakeContext(ctx) // net/http gets the error again, and answers a client without TLS
	socket.EndAndKeep(raw.Gone())
	inTurns.End()
	if err != nil {
		l.callers.Refused(raw.RemoteAddr().String(), err, time.Now())
	}
	select {
	case l.greeted <- conn:
	case <-l.open.Done():
		_ = raw.Close() // the handshake may have closed it
	}
}

// Accept implements net.Listener.
func (l *tlsListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.greeted:
		return conn, nil
	case <-l.open.Done():
		return nil, context.Cause(l.open)
	}
}

// Close also closes the sockets below TLS. Closing TLS itself would wait for each client that
// does not read: for 5 s, or without end if that client has asked for new keys.
func (l *tlsListener) Close() error {
	defer l.CloseConns()
	return l.Listener.Close()
}
