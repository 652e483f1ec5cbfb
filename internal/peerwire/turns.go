package peerwire

import "net"

// maxComputing is how many handshakes may compute at a time, each of another host.
const maxComputing = 32

// turn is held by whoever has put a token into it.
type turn chan struct{}

// take waits for the turn. It reports false if the link is closed first.
func (t turn) take(l *link) bool {
	select {
	case t <- struct{}{}:
		return true
	case <-l.gone:
		return false
	}
}

// turnOf returns the turn that the strangers of a host share.
func turnOf(host string, strangers []*link) turn {
	for _, l := range strangers {
		if l.host == host {
			return l.turn
		}
	}
	return make(turn, 1)
}

// inTurns is a link during its TLS handshake. TLS gets what has arrived only when it is
// the link's turn, and the turn lasts until TLS reads again.
//
// A stranger's chain of 3 kB can make TLS check 100 signatures, which takes over 100 ms.
// Closing the link does not stop that. Without turns, such handshakes pile up and starve the member.
type inTurns struct {
	*link
	all        turn // of all hosts
	held, over bool
}

func (h *inTurns) Read(p []byte) (int, error) {
	if h.over {
		return h.link.Read(p)
	}
	h.release()
	n, err := h.link.Read(p)
	if n == 0 {
		return 0, err
	}
	if h.turn.take(h.link) {
		if h.held = h.all.take(h.link); h.held {
			return n, err
		}
		<-h.turn
	}
	return 0, &net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed}
}

func (h *inTurns) release() {
	if h.held {
		h.held = false
		<-h.all
		<-h.turn
	}
}

// end is for the goroutine of the handshake, when that is over.
func (h *inTurns) end() {
	h.release()
	h.over = true
}
