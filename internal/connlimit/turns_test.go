package connlimit

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// greeted returns a handshake to which its client has sent n bytes, and the client's end.
// All pipes are of one host.
func greeted(turns *Turns, n int) (*Handshake, net.Conn) {
	near, far := net.Pipe()
	go func() { _, _ = near.Write(make([]byte, n)) }() // it fails if the handshake does
	return turns.Begin(far, nil), near
}

// A client can make a session ticket larger than the socket's buffer, and never read it.
func TestHandshakeThatCannotWriteGivesUpItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewTurns()
		stuck, deaf := greeted(turns, 1)
		defer deaf.Close()
		_, _ = stuck.Read(make([]byte, 1))
		written := make(chan error, 1)
		go func() {
			defer stuck.End()
			_, err := stuck.Write([]byte("ticket"))
			written <- err
		}()
		other, _ := greeted(turns, 1)
		begun := time.Now()
		if _, err := other.Read(make([]byte, 1)); err != nil || time.Since(begun) >= time.Second {
			t.Errorf("another handshake has waited for %v: %v", time.Since(begun), err)
		}
		_, _ = deaf.Read(make([]byte, 100))
		if synctest.Wait(); len(written) > 0 {
			t.Error("two handshakes of one host compute at a time")
		}
		other.End()
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}
