package walstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// lostLength is the length field of a record that is whole without it.
//
// A length can be the last thing in a sector. A power cut may lose that sector and
// keep the next. The same bytes could also be an acknowledged write that was damaged
// later, so the record must not be cut off. It need not be: the record says its length
// a second time, and its checksum proves it. So Load writes the field again.
type lostLength struct {
	path   string
	offset int
	field  uint64
}

// lostLengthAt returns the length field that belongs at an offset of the newest segment,
// if a power cut can have lost it. crc is the checksum of all before the offset.
func lostLengthAt(buf []byte, off int, crc uint32) (field uint64, ok bool) {
	start := off + frameSize
	if start%sectorSize != 0 || start > len(buf) || !allZero(buf[off:start]) {
		return 0, false
	}
	rec, size, err := readBody(buf[start:])
	if err != nil || !rec.follows(crc) || laterWrite(buf, start, buf[start:]) {
		return 0, false
	}
	field, _ = frameOf(uint64(size))
	return field, true
}

// repair writes the field. Safe to do again after a crash.
func (l lostLength) repair() error {
	file, err := os.OpenFile(l.path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("restore a length in the wal: %w", err)
	}
	_, err = file.WriteAt(binary.LittleEndian.AppendUint64(nil, l.field), int64(l.offset))
	if err == nil {
		err = fileutil.Fsync(file)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("restore a length in the wal: %w", err)
	}
	return nil
}
