package walstore

import (
	"bytes"
	"errors"
	"io"
	"math"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

// firstByteLocked reads as a running member's segment does on Windows. Wine does not enforce that.
type firstByteLocked struct{ io.ReaderAt }

func (f firstByteLocked) ReadAt(p []byte, off int64) (int, error) {
	if off == 0 {
		return 0, errors.New("the byte is locked")
	}
	return f.ReaderAt.ReadAt(p, off)
}

func TestSegmentIsCopiedWithoutReadingItsLockedByte(t *testing.T) {
	for _, crc := range []uint32{0, 1 << 7, 1 << 14, 1 << 21, math.MaxUint32} {
		var w logWriter
		w.raw(uint64(wal.CrcType), crc, nil)
		w.state(2, 7, 1)
		got, err := io.ReadAll(aroundLock(firstByteLocked{bytes.NewReader(w.buf)}))
		if err != nil || !bytes.Equal(got, w.buf) {
			t.Errorf("copied %x, want %x: %v", got, w.buf, err)
		}
	}
}
