//go:build !windows

package walstore

import "go.etcd.io/etcd/client/pkg/v3/fileutil"

// tryLockFile opens and locks a file. It returns fileutil.ErrLocked if another has the lock.
func tryLockFile(path string, flag int) (*fileutil.LockedFile, error) {
	return fileutil.TryLockFile(path, flag, fileutil.PrivateFileMode)
}

// isInUse is false: here an open file can be removed.
func isInUse(error) bool { return false }
