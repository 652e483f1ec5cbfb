package sqldriver

import (
	"bytes"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// This file reads as much of PostgreSQL's protocol as it takes to tell statements, and the end of their answers.

// The codes that take the place of a version in a connection's first message.
const cancelRequest, sslRequest, gssRequest = 80877102, 80877103, 80877104

// maxStartup is the server's limit for a first message.
const maxStartup = 10_000

var (
	errProtocol = errors.New("testcluster: DialPostgreSQL understands only PostgreSQL's protocol without TLS: set sslmode=disable, or use OpenDB")
	errFlush    = errors.New("testcluster: DialPostgreSQL does not support a pipeline that is flushed without a Sync: use a batch")
	errTLS      = errors.New("testcluster: DialPostgreSQL declines TLS, and the client has not connected without it: set sslmode=disable")
)

// request is what a client has sent with one write.
type request struct {
	data       []byte
	statements []lockcheck.Statement
	ready      int  // how many further ReadyForQuery it causes
	answered   bool // the server answers it
	prepares   bool
	encrypts   bool // it asks for TLS
	terminates bool
}

// frontend follows the messages of a client.
type frontend struct {
	started  bool
	synced   bool // it has left no request unfinished
	partial  []byte
	prepared map[string]string
	portals  map[string]lockcheck.Statement
}

// parse keeps an incomplete message for the next call.
func (f *frontend) parse(data []byte) (r request, err error) {
	f.partial = append(f.partial, data...)
	for err == nil {
		kind := 0 // the first message has no byte for it
		if f.started {
			kind = 1
		}
		if len(f.partial) < kind+4 {
			break
		}
		size := int64(binary.BigEndian.Uint32(f.partial[kind:]))
		if size < 4 || !f.started && size > maxStartup {
			return r, errProtocol
		}
		if int64(len(f.partial)-kind) < size {
			break
		}
		message := f.partial[:kind+int(size)]
		r.data, f.partial = append(r.data, message...), f.partial[len(message):]
		if body := fields(message[kind+4:]); f.started {
			err = f.add(&r, message[0], &body)
		} else {
			f.start(&r, body.number(4))
		}
	}
	return r, err
}

func (f *frontend) start(r *request, code int64) {
	r.encrypts = code == sslRequest || code == gssRequest
	f.started = !r.encrypts && code != cancelRequest
	f.prepared, f.portals = map[string]string{}, map[string]lockcheck.Statement{}
	r.ready, r.answered = 1, true // after a cancel request, the server closes instead
}

func (f *frontend) add(r *request, kind byte, body *fields) error {
	switch kind {
	case 'Q': // Query
		r.statements = append(r.statements, lockcheck.Statement{SQL: body.text()})
		r.ready, r.answered = r.ready+1, true
	case 'P': // Parse
		name := body.text()
		f.prepared[name], r.prepares = body.text(), true
	case 'B': // Bind
		portal := body.text()
		query := f.prepared[body.text()]
		f.portals[portal] = lockcheck.Statement{SQL: query, Args: body.parameters()}
	case 'E': // Execute
		r.statements = append(r.statements, f.portals[body.text()])
	case 'S': // Sync
		r.ready, r.answered = r.ready+1, true
	case 'p', 'c', 'f': // a password, CopyDone and CopyFail
		r.answered = true
	case 'H':
		return errFlush
	case 'X':
		r.terminates = true
	}
	f.synced = strings.IndexByte("QScf", kind) >= 0
	return nil
}

// fields is the unread part of a message. Reading past its end returns zero values.
type fields []byte

func (f *fields) take(n int64) (taken []byte) {
	n = min(max(n, 0), int64(len(*f)))
	taken, *f = (*f)[:n], (*f)[n:]
	return taken
}

func (f *fields) text() string {
	text, rest, _ := bytes.Cut(*f, []byte{0})
	*f = rest
	return string(text)
}

// number reads a signed integer of size bytes.
func (f *fields) number(size int64) (n int64) {
	for i, b := range f.take(size) {
		if n = n<<8 | int64(b); i == 0 {
			n = int64(int8(b))
		}
	}
	return n
}

// parameters reads those of a Bind. They only have to tell rows apart, so a binary value of an
// integer's size counts as one.
func (f *fields) parameters() (args []driver.NamedValue) {
	formats := make([]int64, uint16(f.number(2)))
	for i := range formats {
		formats[i] = f.number(2)
	}
	for i := range int(uint16(f.number(2))) {
		isBinary := len(formats) > 0 && formats[min(i, len(formats)-1)] == 1
		arg := driver.NamedValue{Ordinal: i + 1}
		if size := f.number(4); isBinary && slices.Contains([]int64{1, 2, 4, 8}, size) {
			arg.Value = f.number(size)
		} else if size >= 0 {
			arg.Value = string(f.take(size))
		}
		args = append(args, arg)
	}
	return args
}

// answer is what a server has sent until it was the client's turn again.
type answer struct {
	data   []byte
	rows   []int64 // of each command that has completed
	failed bool    // also if a commit has rolled back
	err    error   // of the socket
}

// backend follows the messages of a server.
type backend struct {
	from io.Reader
	owed int // ReadyForQuery messages
	inTx bool
}

func (b *backend) read() (a answer) {
	for clientsTurn := false; b.owed > 0 && !clientsTurn; {
		var header [5]byte
		if _, a.err = io.ReadFull(b.from, header[:]); a.err != nil {
			break
		}
		var body bytes.Buffer
		if _, a.err = io.CopyN(&body, b.from, int64(binary.BigEndian.Uint32(header[1:]))-4); a.err != nil {
			break
		}
		a.data = append(append(a.data, header[:]...), body.Bytes()...)
		clientsTurn = b.add(&a, header[0], body.Bytes())
	}
	return a
}

func (b *backend) add(a *answer, kind byte, body fields) (clientsTurn bool) {
	switch kind {
	case 'Z': // ReadyForQuery
		b.owed, b.inTx = b.owed-1, string(body) != "I"
	case 'C': // CommandComplete, with a tag such as "UPDATE 1"
		tag := body.text()
		rows, _ := strconv.ParseInt(tag[strings.LastIndex(tag, " ")+1:], 10, 64)
		a.rows, a.failed = append(a.rows, rows), a.failed || tag == "ROLLBACK"
	case 'E':
		a.failed = true
	case 'R': // Authentication
		const ok, saslFinal = 0, 12
		code := body.number(4)
		return code != ok && code != saslFinal
	case 'G', 'W': // the server expects the data of a COPY
		return true
	}
	return false
}

// succeeded returns the statements of r with their rows. One text of several statements gets the rows of its first.
func (a answer) succeeded(r request) []lockcheck.Statement {
	if a.failed || len(a.rows) < len(r.statements) {
		return nil
	}
	for i := range r.statements {
		r.statements[i].Rows = a.rows[i]
	}
	return r.statements
}
