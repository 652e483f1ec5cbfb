package walstore

import (
	"errors"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"golang.org/x/sys/windows"
)

// tryLockFile opens and locks a file. It returns fileutil.ErrLocked if another has the lock.
// etcd's function locks the same byte, but reports success in that case.
func tryLockFile(path string, flag int) (*fileutil.LockedFile, error) {
	file, err := os.OpenFile(path, flag, fileutil.PrivateFileMode)
	if err != nil {
		return nil, err
	}
	const how = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err = windows.LockFileEx(windows.Handle(file.Fd()), how, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		err = fileutil.ErrLocked
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &fileutil.LockedFile{File: file}, nil
}

// isInUse reports whether a file was not removed because it is open: in a transfer of a
// snapshot, a backup, or a virus scanner.
func isInUse(err error) bool { return errors.Is(err, windows.ERROR_SHARING_VIOLATION) }
