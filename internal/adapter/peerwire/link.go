package peerwire

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/base/runqueue"
)

// link is one connection to a peer, below gRPC. It adds to a net.Conn a Close
// that never blocks, the reason of its end, and a date by which it closes
// itself.
type link struct {
	// Conn is what is read and written: the TCP connection, or at the
	// dialling end TLS over it. (At the accepting end gRPC puts TLS on top.)
	net.Conn
	// tcp is what Close closes. Never the TLS connection: that one first says
	// good-bye, for up to 5 s when the peer reads nothing.
	tcp net.Conn
	// forget takes the link off the transport's list.
	forget func(*link)
	// host is where an accepted link comes from, or where a dialled one goes.
	host string
	// findHost, unless it is nil, sets host. The handshake calls it, because the address of a
	// wrapped connection may wait for the peer, as it does with the PROXY protocol.
	findHost func()
	// finding is closed when findHost has set host, or has taken hostGrace. It is nil if findHost is.
	finding chan struct{}
	// refused, unless it is nil, logs that the peer has sent too much. The acceptor sets it after
	// the handshake, which logs its own failure.
	refused func(net.Addr, error)
	// gone is closed with the link.
	gone chan struct{}

	closeOnce sync.Once
	// cause is the first error of the network, if any came before Close.
	cause atomic.Pointer[error]
	// hungUp says that this side wanted the end (gRPC calls Close too).
	hungUp atomic.Bool
	// called says that the accepting end has seen the link's only call.
	called atomic.Bool
	// heard says that the peer has sent something.
	heard atomic.Bool
	// heardAt is when it has last done so, counted from made.
	heardAt atomic.Int64
	made    time.Time
	// allowance is how many bytes may be read in all; 0 is any number. read counts them.
	allowance atomic.Int64
	read      int64
	// secured is the state of TLS at the dialling end; nil without TLS.
	secured *tls.ConnectionState

	mu struct {
		sync.Mutex
		closed bool
		expiry *time.Timer
	}
}

func newLink(tcp net.Conn, forget func(*link)) *link {
	return &link{Conn: tcp, tcp: tcp, forget: forget, gone: make(chan struct{}), made: time.Now()}
}

// RemoteAddr is never nil, even if the host's listener does not know the address.
func (l *link) RemoteAddr() net.Addr { return connlimit.ClientAddr(l.tcp.RemoteAddr()) }

func (l *link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if n > 0 {
		l.heard.Store(true)
		l.heardAt.Store(int64(time.Since(l.made)))
	}
	if allowed := l.allowance.Load(); allowed > 0 {
		if l.read += int64(n); l.read > allowed {
			return 0, l.refuse(fmt.Errorf("the peer sent more than %d bytes before it was accepted as a member", allowed))
		}
	}
	l.note(err)
	return n, err
}

func (l *link) Write(p []byte) (int, error) {
	n, err := l.Conn.Write(p)
	l.note(err)
	return n, err
}

// note keeps what ended the connection: gRPC's own errors say less, or
// nothing at the accepting end. Deadlines are gRPC's way to close, and
// net.ErrClosed is ours: neither is a cause.
func (l *link) note(err error) {
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, net.ErrClosed) {
		return
	}
	l.cause.CompareAndSwap(nil, &err)
}

// refuse notes and logs that the peer has sent too much. It returns why.
func (l *link) refuse(why error) error {
	if l.cause.CompareAndSwap(nil, &why) && l.refused != nil {
		l.refused(l.RemoteAddr(), why)
	}
	return why
}

// why returns what ended the connection, nil if nothing or nothing known.
func (l *link) why() error {
	if l.hungUp.Load() {
		return errClosed
	}
	if cause := l.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// awaitFindHost waits until finding is closed, and reports whether that was needed. It waits
// for the goroutine of the handshake, and at most hostGrace for the peer.
func (l *link) awaitFindHost() bool {
	if l.finding == nil {
		return false
	}
	select {
	case <-l.finding:
		return false
	default:
	}
	select {
	case <-l.finding:
		return true
	case <-l.gone:
		return false
	}
}

// isClosed reports whether the link was closed, by whomever.
func (l *link) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.closed
}

// hangUp breaks the connection by this side's wish. It does not block.
func (l *link) hangUp() {
	l.hungUp.Store(true)
	_ = l.Close()
}

// expireIn closes the link after d, unless it is called again before, with 0
// to keep the link.
func (l *link) expireIn(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.expiry != nil {
		l.mu.expiry.Stop()
		l.mu.expiry = nil
	}
	if d > 0 && !l.mu.closed {
		l.mu.expiry = time.AfterFunc(d, func() { _ = l.Close() })
	}
}

// expireIfSilent closes the link when nothing has arrived for d, until expireIn is called. gRPC
// sends the pings, but its own timeout cannot allow for a busy process.
func (l *link) expireIfSilent(d time.Duration) {
	l.expireIn(0)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(d, func() {
		left := runqueue.Stretch(d) - (time.Since(l.made) - time.Duration(l.heardAt.Load()))
		if left <= 0 {
			l.note(errors.New("the peer does not answer"))
			_ = l.Close()
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.mu.expiry == timer {
			timer.Reset(min(left, d))
		}
	})
	l.mu.expiry = timer
}

// Close breaks the connection. It does not wait for the peer, even if the host's listener has TLS.
func (l *link) Close() error {
	var err error
	l.closeOnce.Do(func() {
		l.mu.Lock()
		l.mu.closed = true
		l.mu.Unlock()
		close(l.gone)
		l.expireIn(0)
		err = connlimit.CloseSocket(l.tcp)
		l.forget(l)
	})
	return err
}
