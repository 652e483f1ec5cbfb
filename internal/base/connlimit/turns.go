package connlimit

import (
	"net"
	"os"
	"runtime/metrics"
	"time"

	"github.com/raftlock/raftlock/internal/base/inflight"
)

const (
	// One handshake for each processor may compute at a time, within these bounds. More would
	// be no faster, and the member would wait behind all of them. With only one, a single host
	// could delay all others.
	minComputing, maxComputing = 2, 32
	// newcomersPerTurn is how many new handshakes may queue for each turn.
	newcomersPerTurn = 4
	// maxQueueing is how long a handshake waits for a turn. By then its time is over anyway.
	maxQueueing = 10 * time.Second
	// maxAdmission is how long a new handshake waits behind other new ones. It is
	// well below a client's DialTimeout. Otherwise a long queue has only clients that have given up.
	maxAdmission = 2 * time.Second
	// maxWriting is how long a write may keep the turn. Few writes wait at all.
	maxWriting = 20 * time.Millisecond
)

// Turns lets TLS compute for only one handshake of each host at a time.
//
// A stranger's chain of 3 kB can make TLS check 100 signatures, which takes over 100 ms.
// Closing the connection does not stop that. Without turns, such handshakes pile up and starve the member.
type Turns struct {
	all chan struct{} // has a token for each turn that is taken
	// Only the new handshakes that have a token of newcomers wait for all. So those that have
	// begun do not wait behind a crowd of hosts.
	newcomers chan struct{}

	hosts inflight.Keyed[string, *hostTurn]
}

type hostTurn struct {
	token chan struct{}
	// Only the new handshake that has newcomer waits for token. So those that have begun
	// do not wait behind a crowd.
	newcomer chan struct{}
}

// processors returns how many goroutines can run at a time. Unlike runtime.GOMAXPROCS, it
// cannot change that.
func processors() int {
	sample := []metrics.Sample{{Name: "/sched/gomaxprocs:threads"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

// NewTurns returns the turns of one port.
func NewTurns() *Turns {
	computing := min(max(processors(), minComputing), maxComputing)
	return &Turns{all: make(chan struct{}, computing), newcomers: make(chan struct{}, newcomersPerTurn*computing)}
}

// Handshake is a connection during its TLS handshake. TLS gets what has arrived only when it
// is the connection's turn. The turn lasts until TLS reads again, or a write blocks.
type Handshake struct {
	net.Conn
	turns      *Turns
	leave      func() // the turn of its host
	turn       *hostTurn
	gone       <-chan struct{}
	begun      bool // it has had a turn
	held, over bool
}

// Begin returns conn for its handshake. gone is closed with conn. The caller must call End.
func (t *Turns) Begin(conn net.Conn, gone <-chan struct{}) *Handshake {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // empty if it has none
	turn, leave := t.hosts.Enter(host, func() *hostTurn {
		return &hostTurn{token: make(chan struct{}, 1), newcomer: make(chan struct{}, 1)}
	})
	return &Handshake{Conn: conn, turns: t, leave: leave, turn: turn, gone: gone}
}

// Read implements net.Conn.
func (h *Handshake) Read(p []byte) (int, error) {
	if h.over {
		return h.Conn.Read(p)
	}
	h.release()
	n, err := h.Conn.Read(p)
	if n == 0 {
		return 0, err
	}
	if failed := h.take(); failed != nil {
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: failed}
	}
	return n, err
}

// Write implements net.Conn. A client that does not read must not keep the turn.
func (h *Handshake) Write(p []byte) (int, error) {
	if !h.held {
		return h.Conn.Write(p)
	}
	released := make(chan struct{})
	blocked := time.AfterFunc(maxWriting, func() {
		h.release()
		close(released)
	})
	n, err := h.Conn.Write(p)
	if blocked.Stop() {
		return n, err
	}
	if <-released; err != nil {
		return n, err
	}
	if failed := h.take(); failed != nil { // TLS may have read ahead, and then computes without a Read
		return n, &net.OpError{Op: "write", Net: "tcp", Err: failed}
	}
	return n, nil
}

func (h *Handshake) take() error {
	limit := time.NewTimer(maxQueueing)
	defer limit.Stop()
	if !h.begun {
		admission := time.After(maxAdmission)
		if err := h.wait(h.turn.newcomer, admission); err != nil {
			return err
		}
		defer func() { <-h.turn.newcomer }()
		if err := h.enter(admission, limit.C); err != nil {
			return err
		}
	}
	if err := h.wait(h.turn.token, limit.C); err != nil {
		return err
	}
	if err := h.wait(h.turns.all, limit.C); err != nil {
		<-h.turn.token
		return err
	}
	h.begun, h.held = true, true
	return nil
}

// enter lets new handshakes in only as fast as turns become free. It waits without the host's
// token, because those that have begun need that. So it may not use the turn, and gives it back.
func (h *Handshake) enter(admission, limit <-chan time.Time) error {
	if err := h.wait(h.turns.newcomers, admission); err != nil {
		return err
	}
	defer func() { <-h.turns.newcomers }()
	if err := h.wait(h.turns.all, limit); err != nil {
		return err
	}
	<-h.turns.all
	return nil
}

func (h *Handshake) wait(turn chan<- struct{}, limit <-chan time.Time) error {
	select {
	case turn <- struct{}{}:
		return nil
	case <-h.gone:
		return net.ErrClosed
	case <-limit:
		return os.ErrDeadlineExceeded
	}
}

func (h *Handshake) release() {
	if h.held {
		h.held = false
		<-h.turns.all
		<-h.turn.token
	}
}

// End is for the goroutine of the handshake, when that is over.
func (h *Handshake) End() {
	h.release()
	h.over = true
	h.leave()
}
