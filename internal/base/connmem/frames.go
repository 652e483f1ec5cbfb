package connmem

import (
	"encoding/binary"
	"errors"

	"golang.org/x/net/http2"
)

const (
	frameHead = 9
	resetSize = frameHead + 4 // of an RST_STREAM
)

// frame is the start of an HTTP/2 frame.
type frame struct {
	http2.FrameHeader
	body      int // its length without padding and priority
	increment int // of a WINDOW_UPDATE
}

// follower is told about the frames of one direction.
type follower interface {
	begin(frame) error
	// body gets the rest of the frame, in as many pieces as it arrives in.
	body(frame, []byte) error
}

// frames splits one direction of a connection into frames. It copies only their starts.
type frames struct {
	start [frameHead + 6]byte
	have  int // bytes of start
	frame frame
	left  int // of the body
	skip  int // after the body: padding
}

func (s *frames) feed(p []byte, to follower) error {
	for len(p) > 0 {
		var n int
		var err error
		switch {
		case s.left > 0:
			n = min(s.left, len(p))
			s.left -= n
			err = to.body(s.frame, p[:n])
		case s.skip > 0:
			n = min(s.skip, len(p))
			s.skip -= n
		default:
			n = copy(s.start[s.have:s.need()], p)
			if s.have += n; s.have == s.need() {
				err = s.begin(to)
			}
		}
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// atRest reports whether any frame may come next: no frame or block of headers is unfinished.
func (s *frames) atRest() bool {
	headers := s.frame.Type == http2.FrameHeaders || s.frame.Type == http2.FrameContinuation
	return s.have+s.left+s.skip == 0 && (!headers || s.frame.Flags.Has(http2.FlagHeadersEndHeaders))
}

func appendReset(b []byte, stream uint32) []byte {
	b = append(b, 0, 0, resetSize-frameHead, byte(http2.FrameRSTStream), 0)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, stream), uint32(http2.ErrCodeCancel))
}

// need is the length of the start, as far as that is known.
func (s *frames) need() int {
	if s.have < frameHead {
		return frameHead
	}
	n := frameHead
	if s.padded() {
		n++
	}
	switch kind := http2.FrameType(s.start[3]); {
	case kind == http2.FrameHeaders && http2.Flags(s.start[4]).Has(http2.FlagHeadersPriority):
		n += 5
	case kind == http2.FrameWindowUpdate:
		n += 4
	}
	return n
}

func (s *frames) padded() bool {
	kind := http2.FrameType(s.start[3])
	return (kind == http2.FrameData || kind == http2.FrameHeaders) && http2.Flags(s.start[4]).Has(http2.FlagDataPadded)
}

func (s *frames) begin(to follower) error {
	const reserved = 1 << 31
	f := frame{FrameHeader: http2.FrameHeader{
		Length:   binary.BigEndian.Uint32(s.start[:]) >> 8,
		Type:     http2.FrameType(s.start[3]),
		Flags:    http2.Flags(s.start[4]),
		StreamID: binary.BigEndian.Uint32(s.start[5:]) &^ reserved,
	}}
	if s.padded() {
		s.skip = int(s.start[frameHead])
	}
	if f.Type == http2.FrameWindowUpdate {
		f.increment = int(binary.BigEndian.Uint32(s.start[frameHead:]) &^ reserved)
	}
	if f.body = frameHead + int(f.Length) - s.have - s.skip; f.body < 0 {
		return errors.New("an HTTP/2 frame is too short")
	}
	s.frame, s.left, s.have = f, f.body, 0
	return to.begin(f)
}
