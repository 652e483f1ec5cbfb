package walstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
)

// logUpToALength is a log with entry 2. The length of its next record is the last
// thing in a sector.
func logUpToALength(t *testing.T) *logWriter {
	t.Helper()
	for size := range sectorSize {
		w := &logWriter{}
		w.begin()
		w.state(2, 7, 1)
		w.entry(0, 2, 2, strings.Repeat("a", size))
		w.state(2, 7, 1)
		if len(w.buf)%sectorSize == sectorSize-frameSize {
			return w
		}
	}
	t.Fatal("no log ends where it should")
	return nil
}

// withoutLength is a directory with this log, but for the length at an offset.
func withoutLength(t *testing.T, w *logWriter, off int) string {
	t.Helper()
	buf := slices.Concat(w.buf, make([]byte, 4096))
	clear(buf[off : off+frameSize])
	return writeDir(t, map[string][]byte{firstSegment: buf})
}

// A power cut loses the sector with a record's length and keeps the next one. The
// same bytes can be a damaged write that was acknowledged, so no record may be cut off.
func TestLostLengthIsRestored(t *testing.T) {
	for name, write := range map[string]func(w *logWriter){
		"entries": func(w *logWriter) { w.entry(0, 2, 3, "b"); w.entry(0, 2, 4, "c"); w.state(2, 7, 2) },
		"commit":  func(w *logWriter) { w.state(2, 7, 2); w.entry(0, 2, 3, "b"); w.state(2, 7, 2) },
		"vote":    func(w *logWriter) { w.state(3, 8, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			w := logUpToALength(t)
			off := len(w.buf)
			write(w)
			want, err := tryLoad(t, writeDir(t, map[string][]byte{firstSegment: w.buf}))
			must(t, err)
			dir := withoutLength(t, w, off)
			for range 2 {
				found, err := tryLoad(t, dir)
				must(t, err)
				if storagetest.Text(found) != storagetest.Text(want) {
					t.Fatalf("loaded\n%s\nwant\n%s", storagetest.Text(found), storagetest.Text(want))
				}
			}
		})
	}
}

// The same power cut can also lose a later sector of the write.
func TestLostLengthBeforeATear(t *testing.T) {
	w := logUpToALength(t)
	off := len(w.buf)
	w.entry(0, 2, 3, "b")
	w.entry(0, 2, 4, strings.Repeat("c", 3*sectorSize))
	w.state(2, 7, 2)
	clear(w.buf[off+frameSize+sectorSize:][:sectorSize])
	found, err := tryLoad(t, withoutLength(t, w, off))
	must(t, err)
	if data := dataOf(found); len(data) != 2 || data[1] != "b" {
		t.Errorf("loaded %q, want entries 2 and 3", data)
	}
}

// A later write proves that the length was on the disk once: the disk is damaged.
func TestLostLengthBeforeALaterWriteIsRefused(t *testing.T) {
	w := logUpToALength(t)
	off := len(w.buf)
	w.entry(0, 2, 3, "b")
	w.state(2, 7, 2)
	w.entry(0, 2, 4, "c")
	refusesUnchanged(t, withoutLength(t, w, off), fmt.Sprintf("%s: offset %d: ", firstSegment, off))
}
