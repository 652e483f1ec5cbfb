package snapshot

import (
	"fmt"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// snapshotEnd closes a snapshot.
type snapshotEnd struct {
	locks, waiters, requests uint64
	hash                     uint64 // of the table
}

func (e *snapshotEnd) count(num Record) {
	switch num {
	case RecordLock:
		e.locks++
	case RecordWaiter:
		e.waiters++
	case RecordRequest:
		e.requests++
	}
}

func (e *snapshotEnd) appendTo(dst []byte) []byte {
	dst = codec.PutUint(dst, 1, e.locks)
	dst = codec.PutUint(dst, 2, e.waiters)
	dst = codec.PutUint(dst, 3, e.requests)
	return codec.PutUint(dst, 4, e.hash)
}

func (e *snapshotEnd) decode(b []byte) error {
	f := codec.NewReader(b, "snapshot end", 0)
	for f.Next() {
		switch f.Num {
		case 1:
			e.locks = f.Uint()
		case 2:
			e.waiters = f.Uint()
		case 3:
			e.requests = f.Uint()
		case 4:
			e.hash = f.Uint()
		default:
			f.Unknown()
		}
	}
	return f.Err
}

// Writer writes a snapshot: it cuts records into blocks.
type Writer struct {
	buf    []byte
	counts snapshotEnd
	emit   func(block []byte) error // must not keep the block
	err    error                    // the first one of writing
}

// Add writes the record that the function appends. False means that writing has failed.
func (p *Writer) Add(num Record, record func(dst []byte) []byte) bool {
	if p.err != nil {
		return false
	}
	p.counts.count(num)
	buf, at := codec.OpenMessage(p.buf, num)
	p.buf = codec.CloseMessage(record(buf), at)
	if len(p.buf) >= blockFill {
		p.flush()
	}
	return p.err == nil
}

// Close ends the snapshot with the hash of its table. It returns the first error of writing.
func (p *Writer) Close(hash uint64) error {
	p.counts.hash = hash
	p.Add(recordEnd, p.counts.appendTo)
	p.flush()
	return p.err
}

func (p *Writer) flush() {
	if p.err == nil && len(p.buf) > 0 {
		p.err = p.emit(p.buf)
		p.buf = p.buf[:0]
	}
}

// snapshotWalker takes a snapshot's blocks apart. It sees to the order of the
// records and to what a block may hold; take looks at each record, whose bytes
// belong to the block.
type snapshotWalker struct {
	take func(num Record, record []byte) error

	header Header
	end    snapshotEnd
	seen   snapshotEnd // counts so far
	last   Record
	short  bool // the last block was not full
}

// block takes the next block apart.
func (w *snapshotWalker) block(b []byte) error {
	f := codec.NewReader(b, "snapshot", 0)
	if w.short || w.last == recordEnd {
		f.Malformed("data follows the final block")
	}
	for f.NextInAnyOrder() {
		if record := f.Message(); f.Err == nil {
			f.Fail(w.record(f.Num, record))
		}
		if f.Offset() >= blockFill && f.Offset() < len(b) {
			f.Malformed("a block is too long")
		}
	}
	w.short = len(b) < blockFill
	return f.Err
}

func (w *snapshotWalker) record(num Record, b []byte) error {
	f := codec.NewReader(nil, "snapshot", 0)
	f.Num = num
	switch {
	case num < recordHeader || num > recordEnd:
		f.Unknown()
	case w.last == 0 && num != recordHeader,
		num == recordHeader && w.last != 0,
		num < w.last, w.last == recordEnd:
		f.Malformed("record out of order")
	}
	if f.Err != nil {
		return f.Err
	}
	w.last = num
	w.seen.count(num)
	switch num {
	case recordHeader:
		h, err := decodeSnapshotHeader(b)
		if err != nil {
			return err
		}
		w.header = *h
	case recordEnd:
		if err := w.end.decode(b); err != nil {
			return err
		}
		w.seen.hash = w.end.hash
	}
	if w.take == nil {
		return nil
	}
	return w.take(num, b)
}

// close is called behind the last block.
func (w *snapshotWalker) close() error {
	switch {
	case w.last != recordEnd:
		return fmt.Errorf("%w: snapshot without an end", codec.ErrMalformed)
	case w.seen != w.end:
		return fmt.Errorf("%w: snapshot of %d locks, %d waiters and %d requests, which says %d, %d and %d", codec.ErrMalformed,
			w.seen.locks, w.seen.waiters, w.seen.requests, w.end.locks, w.end.waiters, w.end.requests)
	}
	return nil
}
