package connmem

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"strings"
	"sync"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/encoding"
)

// What things cost, in bytes.
const (
	// callCost is a call's goroutine and state, or its answer. Listings are larger, and have their own bound.
	callCost = 16 << 10
	// keptCost is the state of a call that was reset, without its headers.
	keptCost = 2 << 10
	// reflectionCost is the answers that a stream of reflection can queue. Its requests are tiny.
	reflectionCost = 256 << 10
	// untold is how much a handler can take before gRPC says so: a quarter of the window.
	untold = 64 << 10
	// streamCost is what a stream of lock calls can hide: untold requests, and the replies that
	// gRPC takes without a window. Small replies alone were measured at this much.
	// One stream is part of what every connection needs, and is free.
	streamCost = 240 << 10
	// itemCost is what gRPC adds to a frame or a header field.
	itemCost = 64
	// escapeCost is the most that one byte can take in the text of an error. gRPC writes a
	// byte that is not UTF-8 as %EF%BF%BD. Tabs and quotes take less, but count the same.
	escapeCost = 9
	// maxSearched is how many bytes of a call's headers escapes reads. It assumes that all
	// further bytes are escaped. Reading them all would be slow: HTTP/2 compresses headers,
	// so a client can repeat a header of 4 KiB by sending one byte.
	maxSearched = 64 << 10
	// gRPC keeps a frame of more than unpooled bytes in a buffer of up to pooled bytes.
	unpooled, pooled = 1 << 10, 16 << 10
	// poolGrowth is how many times as large as its frame such a buffer can be.
	poolGrowth = 4
	// maxPadding is how much padding counts for a call, with the itemCost of further frames.
	// gRPC merges about 1 000 tiny frames into one. A client can prevent that with a larger
	// frame now and then. An ended stream then keeps about 2 MB.
	maxPadding = 256 << 10
	// inflated is how much a compressed message can grow. That is the limit of gzip.
	inflated = 1 << 10
	// maxUnpacked is where gRPC stops unpacking a message. Other compressors have no limit of their own.
	maxUnpacked = 8 << 20
	// measured is up to what size a compressed message is unpacked, to learn its real size.
	// Valid requests are smaller.
	measured = 16 << 10
	// unpackBuffer is where gRPC unpacks even a tiny request. With Authorize or another stats
	// handler, a unary call keeps it until its client stops sending.
	unpackBuffer = 32 << 10
)

// call is one gRPC call, and what the server may keep of it.
type call struct {
	stream  bool // it carries lock calls
	headers int64
	largest int64 // the cost of the largest message: the handler may still have it
	backlog int64 // bytes that have arrived, less those that the server has taken
	further int64 // the bytes of whole messages after the first
	padding int64 // gRPC gives its window back at once, but keeps it with the frame

	unpacked bool // a compressed message has arrived
	sentAll  bool // the client has closed its side

	compressor encoding.Compressor // nil unless the host has registered it, and it is not gzip

	// The message that is arriving.
	prefix  [5]byte
	arrived int64  // its bytes, with the prefix
	buffers int64  // their cost
	packed  []byte // its body, if it is compressed and small
}

func (c *call) cost() int64 {
	waiting := max(0, c.backlog-c.arrived)
	unread := poolGrowth * max(0, waiting-untold)
	if !c.stream { // otherwise an idle client would pay for requests that were answered long ago
		// largest has the buffers of the first request. An honest unary call has no other.
		unread += min(waiting, untold) + (poolGrowth-1)*min(waiting, untold, c.further)
		if c.unpacked && !c.sentAll {
			unread += unpackBuffer
		}
	}
	return callCost + c.headers + c.largest + c.padding + c.buffers + unread
}

func (c *call) header(name, value string) {
	c.headers += itemCost + int64(len(name)+len(value)) + escapeCost*c.escapes(value)
	if name == ":path" && strings.HasSuffix(value, "/ServerReflectionInfo") {
		c.headers += reflectionCost
	}
	if name == "grpc-encoding" {
		if c.compressor = nil; value != "gzip" {
			c.compressor = encoding.GetCompressor(value)
		}
	}
}

// escapes returns how many bytes gRPC may escape if an error repeats a header's value.
func (c *call) escapes(value string) (n int64) {
	if c.headers > maxSearched {
		return int64(len(value))
	}
	for i := range len(value) {
		if b := value[i]; b < ' ' || b > '~' || b == '%' || b == '"' || b == '\\' { // some errors quote the value
			n++
		}
	}
	return n
}

// data counts the start of a DATA frame.
func (c *call) data(f frame) {
	c.backlog += int64(f.Length)
	c.sentAll = c.sentAll || f.Flags.Has(http2.FlagDataEndStream)
	if !c.stream && c.largest > 0 { // nobody may take this frame, and a tiny one is mostly overhead
		c.padding += itemCost
	}
	c.padding = min(c.padding+int64(f.Length)-int64(f.body), maxPadding)
	size := int64(f.Length)
	if size > unpooled {
		size = max(size, pooled)
	}
	c.buffers += itemCost + size
}

// follow finds the ends of the messages in the body of a DATA frame. It returns those that
// the host's compressor must unpack.
func (c *call) follow(p []byte, unpackers *sync.Pool) (unmeasured [][]byte) {
	const prefix = int64(len(c.prefix))
	for len(p) > 0 {
		if c.arrived < prefix {
			n := copy(c.prefix[c.arrived:], p)
			if c.arrived, p = c.arrived+int64(n), p[n:]; c.arrived < prefix {
				break
			}
		}
		size := int64(binary.BigEndian.Uint32(c.prefix[1:]))
		n := min(prefix+size-c.arrived, int64(len(p)))
		compressed := c.prefix[0] != 0
		if compressed && size <= measured {
			c.packed = append(c.packed, p[:n]...)
		}
		if c.arrived, p = c.arrived+n, p[n:]; c.arrived < prefix+size {
			break
		}
		switch {
		case compressed && c.compressor != nil && size <= measured:
			unmeasured = append(unmeasured, c.packed)
		case compressed:
			size = unpackedSize(unpackers, c.packed, size*inflated)
		}
		c.unpacked = c.unpacked || compressed
		if c.largest > 0 {
			c.further += c.arrived
		}
		c.largest, c.arrived, c.buffers, c.packed = max(c.largest, c.buffers, size), 0, 0, nil
	}
	return unmeasured
}

// unpackedSize returns worst for a message that is large, or is not gzip.
func unpackedSize(unpackers *sync.Pool, packed []byte, worst int64) int64 {
	r := unpackers.Get().(*gzip.Reader)
	defer unpackers.Put(r)
	if r.Reset(bytes.NewReader(packed)) != nil {
		return worst
	}
	return measure(r, worst)
}

// unpackedBy takes a panic for a broken message. The call's handler meets the same panic, and
// reports it. Nothing else would recover it on the goroutine that reads the connection.
func unpackedBy(compressor encoding.Compressor, packed []byte, worst int64) (size int64) {
	defer func() {
		if recover() != nil {
			size = worst
		}
	}()
	r, err := compressor.Decompress(bytes.NewReader(packed))
	if err != nil {
		return worst
	}
	if closer, ok := r.(io.Closer); ok {
		defer closer.Close()
	}
	return measure(r, worst)
}

func measure(r io.Reader, worst int64) int64 {
	size, err := io.Copy(io.Discard, io.LimitReader(r, measured))
	if err != nil || size == measured {
		return max(worst, size)
	}
	return size
}
