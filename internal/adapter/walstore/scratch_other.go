//go:build !windows

package walstore

import (
	"io/fs"
	"os"
	"syscall"
)

// isPrivate reports whether a directory belongs to this user, and no other can change it.
func isPrivate(info fs.FileInfo) bool {
	const writableByOthers = 0o022
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int64(stat.Uid) == int64(os.Geteuid()) && info.Mode().Perm()&writableByOthers == 0
}
