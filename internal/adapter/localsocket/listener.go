package localsocket

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"sync"
	"time"
)

// checkEvery is how often a listener looks whether its socket still has a name.
const checkEvery = 2 * time.Second

// listener makes a new socket when its own has been deleted, as by a cleaner of caches, or by systemd's RemoveIPC.
type listener struct {
	places []string

	mu       sync.Mutex
	socket   *net.UnixListener
	isClosed bool
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		socket := l.current()
		_ = socket.SetDeadline(time.Now().Add(checkEvery)) // if it is closed, Accept says so
		conn, err := socket.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		if _, err := os.Lstat(socket.Addr().String()); errors.Is(err, fs.ErrNotExist) {
			l.replace()
		}
	}
}

// replace leaves a failure to the next check.
func (l *listener) replace() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return
	}
	if next, err := listenInFirst(l.places); err == nil {
		_ = l.socket.Close() // nobody can reach it
		l.socket = next
	}
}

func (l *listener) current() *net.UnixListener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.socket
}

func (l *listener) Addr() net.Addr { return l.current().Addr() }

func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
	return l.socket.Close()
}
