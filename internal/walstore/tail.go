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
	path string
}

// makeDurable brings the records to the disk.
func (t tail) makeDurable() error {
	file, err := os.OpenFile(t.path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("sync the wal: %w", err)
	}
	err = fileutil.Fdatasync(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("sync the wal %s: %w", t.path, err)
	}
	return nil
}
