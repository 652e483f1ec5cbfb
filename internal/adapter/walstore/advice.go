package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/raftlock/raftlock"
)

// advise adds the cure to an error of the file system. Writes to the log do without it, because
// their callers say what to do.
func advise(err error) error {
	var cure string
	switch {
	case errors.Is(err, raftlock.ErrCorrupt): // it has its remedy
		return err
	case errors.Is(err, fs.ErrPermission):
		cure = "give this process's user read and write access to the data directory and all its files"
	case errors.Is(err, syscall.EROFS):
		cure = "put the data directory on a writable volume"
	case errors.Is(err, syscall.ENOTDIR):
		cure = "the path must lead to a directory: correct it, or move the file away"
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		cure = "free some disk space, and keep the files of the data directory"
	case errors.Is(err, syscall.EIO):
		cure = "check the disk"
	default:
		return err
	}
	return fmt.Errorf("%w; %s", err, cure)
}

// inUse is the error for a directory that another store has locked.
func inUse(dir string) error {
	return fmt.Errorf("%w: %s; stop the member that uses it; each member needs its own directory", raftlock.ErrLocked, dir)
}
