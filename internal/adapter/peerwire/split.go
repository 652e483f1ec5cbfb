package peerwire

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// peerMark is a protocol that diallers offer in TLS beside HTTP/2. Nobody chooses it.
const peerMark = "raftlock-peer"

// maxFirstRecord is how many bytes Split reads of a connection.
const maxFirstRecord = 16 << 10

// Split shares a listener between peers and clients. It sorts each connection by its first bytes.
// That gives no rights: each side makes its own handshake. Closing peers closes the listener.
func Split(listener net.Listener) (peers, clients net.Listener) {
	s := &splitter{listener: listener, peers: newSplitSide(listener.Addr()), clients: newSplitSide(listener.Addr())}
	s.peers.release = func() error {
		defer s.work.Wait()
		return listener.Close()
	}
	s.work.Go(s.accept)
	return s.peers, s.clients
}

type splitter struct {
	listener       net.Listener
	peers, clients *splitSide
	work           sync.WaitGroup

	mu       sync.Mutex
	unsorted []*link // the oldest first
}

func (s *splitter) accept() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			if s.peers.open.Err() == nil { // it has failed
				s.clients.end(err)
				s.peers.end(err)
			}
			return
		}
		l := newLink(conn, s.forget)
		if _, plain := conn.(*net.TCPConn); plain { // otherwise RemoteAddr may wait for the peer
			l.host = hostOf(conn)
		}
		if surplus := s.enter(l); surplus != nil {
			surplus.hangUp()
		}
		s.work.Go(func() { s.sort(l, conn) })
	}
}

func (s *splitter) enter(l *link) (surplus *link) {
	room := connlimit.MaxStrangers()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsorted = append(s.unsorted, l); len(s.unsorted) > room {
		return oldestOfFlood(s.unsorted)
	}
	return nil
}

func (s *splitter) forget(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsorted = without(s.unsorted, l)
}

func (s *splitter) sort(l *link, conn net.Conn) {
	defer s.forget(l)
	ctx, cancel := context.WithTimeout(s.peers.open, defaultLimits.opening)
	defer cancel()
	defer context.AfterFunc(ctx, l.hangUp)()
	var first bytes.Buffer
	peer, err := opensAsPeer(io.TeeReader(conn, &first))
	if err != nil {
		l.hangUp()
		return
	}
	to := s.clients
	if peer {
		to = s.peers
		tuneTCP(conn)
	}
	select {
	case to.conns <- &peeked{conn, first.Bytes()}:
	case <-to.open.Done():
		l.hangUp()
	case <-l.gone:
	}
}

// opensAsPeer reads the first record of TLS, or the preface and the settings of HTTP/2.
func opensAsPeer(r io.Reader) (bool, error) {
	const tlsHandshake, tlsHeader, preface, frameHeader = 22, 5, 24, 9
	var head [preface + frameHeader]byte
	if _, err := io.ReadFull(r, head[:tlsHeader]); err != nil {
		return false, err
	}
	size, mark := binary.BigEndian.Uint16(head[3:]), fmt.Appendf(nil, "%s%c%s", alpn, len(peerMark), peerMark)
	if head[0] != tlsHandshake {
		if string(head[:tlsHeader]) != "PRI *" {
			return false, nil
		}
		if _, err := io.ReadFull(r, head[tlsHeader:]); err != nil {
			return false, err
		}
		size, mark = binary.BigEndian.Uint16(head[preface+1:]), diallerSettings()
	}
	body := make([]byte, min(size, maxFirstRecord))
	_, err := io.ReadFull(r, body)
	return bytes.Contains(body, mark), err
}

// diallerSettings are the settings of HTTP/2 that dialOptions cause.
func diallerSettings() []byte {
	const initialWindowSize, maxHeaderListSize = 4, 6
	b := binary.BigEndian.AppendUint32([]byte{0, initialWindowSize}, window)
	return binary.BigEndian.AppendUint32(append(b, 0, maxHeaderListSize), maxHeaderList)
}

// splitSide is one of the listeners of Split.
type splitSide struct {
	addr    net.Addr
	conns   chan net.Conn
	open    context.Context
	end     context.CancelCauseFunc
	release func() error
}

func newSplitSide(addr net.Addr) *splitSide {
	s := &splitSide{addr: addr, conns: make(chan net.Conn), release: func() error { return nil }}
	s.open, s.end = context.WithCancelCause(context.Background())
	return s
}

func (s *splitSide) Addr() net.Addr { return s.addr }

func (s *splitSide) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.open.Done():
		return nil, fmt.Errorf("accept: %w", context.Cause(s.open)) // wrapped, so that no server takes it for temporary
	}
}

func (s *splitSide) Close() error {
	s.end(net.ErrClosed)
	return s.release()
}
