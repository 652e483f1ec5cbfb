package embed

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
)

// peerListener remembers the error that ends its server. The member keeps its open
// connections, so only a warning shows that no peer can connect.
type peerListener struct {
	net.Listener
	closed  atomic.Bool
	failure atomic.Pointer[error]
}

func (l *peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil && !l.closed.Load() && !isTemporary(err) {
		l.failure.Store(&err)
	}
	return conn, err
}

func (l *peerListener) Close() error {
	l.closed.Store(true)
	return l.Listener.Close()
}

// isTemporary reports whether gRPC accepts again after err. Like gRPC, it does not unwrap.
func isTemporary(err error) bool {
	e, ok := err.(interface{ Temporary() bool })
	return ok && e.Temporary()
}

// problems reports the faults that the node cannot see by itself.
type problems struct {
	certs *certificates
	peers *peerListener
}

// health is lockservice.Config.Problem.
func (p problems) health() (problem string, fatal bool) {
	problem, fatal = p.certs.health()
	if err := p.peers.failure.Load(); err != nil {
		problem += fmt.Sprintf("; the peer listener has failed, so no peer can connect: restart this member (%q)", *err) // gRPC sends only UTF-8
	}
	return strings.TrimPrefix(problem, "; "), fatal
}

// warnings is raftlock.Config.Warnings.
func (p problems) warnings() []string {
	if problem, _ := p.health(); problem != "" {
		return []string{problem}
	}
	return nil
}
