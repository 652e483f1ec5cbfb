package peerwire

import (
	"errors"
	"net"
)

// A limit on bytes does not bound a stranger's work. Each TLS record of 27 bytes can ask for
// new keys. Each HEADERS frame of 11 bytes can stand for 8 KiB, which gRPC refuses and quotes.
// So 128 KiB can take seconds.
const (
	// maxPieces is how many TLS records a stranger may send, and how many HTTP/2 frames. A
	// member needs less than half of that, also for the largest hello.
	maxPieces = 128
	// headersWeight is how many pieces a HEADERS frame counts for. A member sends one.
	headersWeight = 32
	// pieceBytes of a frame count as one more piece, unless they are data. gRPC parses them.
	pieceBytes = 128
)

var errManyPieces = errors.New("the peer sent too many TLS records or HTTP/2 frames before it was accepted as a member")

// pieces counts the records or frames that are read from an accepted link, until it is trusted.
type pieces struct {
	net.Conn
	link   *link
	header []byte // of the next piece, as far as it has come; its capacity is a header's size
	parse  func(header []byte) (payload, weight int)
	skip   int // bytes until the next header
	count  int
}

// countRecords is for a connection that carries TLS.
func countRecords(conn net.Conn, l *link) net.Conn {
	return &pieces{Conn: conn, link: l, header: make([]byte, 0, 5), parse: func(h []byte) (int, int) {
		return int(h[3])<<8 | int(h[4]), 1
	}}
}

// countFrames is for a connection that carries HTTP/2.
func countFrames(conn net.Conn, l *link) net.Conn {
	const typeData, typeHeaders = 0, 1
	return &pieces{Conn: conn, link: l, header: make([]byte, 0, frameHeaderBytes), skip: prefaceBytes, parse: func(h []byte) (int, int) {
		payload := payloadBytes(h)
		switch h[3] {
		case typeData:
			return payload, 1
		case typeHeaders:
			return payload, headersWeight + payload/pieceBytes
		}
		return payload, 1 + payload/pieceBytes
	}}
}

func (p *pieces) Read(to []byte) (int, error) {
	n, err := p.Conn.Read(to)
	if p.link.allowance.Load() == 0 {
		return n, err
	}
	if p.scan(to[:n]); p.count > maxPieces {
		return 0, p.link.refuse(errManyPieces)
	}
	return n, err
}

func (p *pieces) scan(b []byte) {
	for len(b) > 0 {
		if skipped := min(p.skip, len(b)); skipped > 0 {
			p.skip, b = p.skip-skipped, b[skipped:]
			continue
		}
		if p.header, b = append(p.header, b[0]), b[1:]; len(p.header) == cap(p.header) {
			payload, weight := p.parse(p.header)
			p.header, p.skip, p.count = p.header[:0], payload, p.count+weight
		}
	}
}
