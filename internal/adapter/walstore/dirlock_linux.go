package walstore

import (
	"errors"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"golang.org/x/sys/unix"
)

// lockItself locks the directory itself, until unlock is called. Unlike LOCK, that lock
// survives if somebody deletes the directory's files. Not all file systems can lock a
// directory. There only LOCK protects it.
//
// A directory can only have read locks. So each store takes one, and then looks for another.
// flock would be simpler, but the host may use that on the same directory.
func lockItself(dir string) (unlock func() error, _ error) {
	file, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	own, other := unix.Flock_t{Type: unix.F_RDLCK}, unix.Flock_t{Type: unix.F_WRLCK}
	if unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &own) == nil &&
		unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &other) == nil && other.Type != unix.F_UNLCK {
		return nil, errors.Join(fileutil.ErrLocked, file.Close())
	}
	return file.Close, nil
}
