package peerwire

import (
	"bytes"
	"net"
	"slices"
	"testing"
)

type writeRecorder struct {
	net.Conn
	written []byte
}

func (r *writeRecorder) Write(p []byte) (int, error) {
	r.written = append(r.written, p...)
	return len(p), nil
}

func TestFrameIsWrittenJustWhenItIsComplete(t *testing.T) {
	stream, ends := bytes.Repeat([]byte{'P'}, prefaceBytes), []int{}
	for _, size := range []int{0, 1, 300, 0, 16384, 8} {
		stream = append(stream, 0, byte(size>>8), byte(size), 0, 0, 0, 0, 0, 1)
		stream = append(stream, bytes.Repeat([]byte{0xff}, size)...)
		ends = append(ends, len(stream))
	}
	for _, size := range []int{1, 5, 9, 100, len(stream)} {
		conn, given := new(writeRecorder), 0
		w := &wholeFrames{Conn: conn, preface: prefaceBytes}
		for piece := range slices.Chunk(stream, size) {
			n, err := w.Write(piece)
			given += n
			want := min(given, prefaceBytes)
			if i, _ := slices.BinarySearch(ends, given+1); i > 0 {
				want = ends[i-1]
			}
			if err != nil || n != len(piece) || !bytes.Equal(conn.written, stream[:want]) {
				t.Fatalf("in pieces of %d: %d of %d bytes are written, want %d (%v)", size, len(conn.written), given, want, err)
			}
		}
	}
}
