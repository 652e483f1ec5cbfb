package connlimit

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// failing is a listener whose accepts all fail.
type failing struct {
	errno syscall.Errno
	calls int
}

func (l *failing) Accept() (net.Conn, error) {
	l.calls++
	return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", l.errno)}
}
func (*failing) Close() error   { return nil }
func (*failing) Addr() net.Addr { return &net.TCPAddr{} }

// While accepts fail, the listener neither spins nor fills the log. Close ends the wait.
func TestAcceptIsRetriedUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		inner := &failing{errno: syscall.ENOMEM}
		l := Retry(inner, slog.New(slog.NewTextHandler(&log, nil)))
		begun := time.Now()
		time.AfterFunc(90*time.Second, func() { _ = l.Close() })
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) || time.Since(begun) != 90*time.Second {
			t.Errorf("Accept returns %v after %v", err, time.Since(begun))
		}
		if lines := strings.Count(log.String(), "\n"); inner.calls < 90 || inner.calls > 100 || lines != 2 {
			t.Errorf("%d accepts and %d lines in the log within 90 s", inner.calls, lines)
		}
	})
}

func TestSocketThatDoesNotListenIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Retry(&failing{errno: syscall.EINVAL}, nil)
		defer time.AfterFunc(time.Minute, func() { _ = l.Close() }).Stop()
		if _, err := l.Accept(); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("Accept returns %v", err)
		}
	})
}
