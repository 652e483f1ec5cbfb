package walstore

import (
	"errors"
	"fmt"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// tail is the newest segment. After a start without a reboot, its last records may be
// only in the page cache.
type tail struct {
	path    string
	records []byte // from the beginning of the file, as they were judged
}

// makeDurable brings the records to the disk. A sync is not enough: after a failed one, Linux
// keeps the pages and takes them for written. So it writes the same bytes again, which a
// power cut cannot harm. The older segments were synced before this one was begun.
func (t tail) makeDurable() error {
	file, err := os.OpenFile(t.path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("sync the wal: %w", err)
	}
	if _, err = file.WriteAt(t.records, 0); err == nil {
		err = fileutil.Fdatasync(file)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("sync the wal %s: %w", t.path, err)
	}
	return nil
}
