//go:build !windows

package localsocket

import (
	"io/fs"
	"os"
	"syscall"
)

// isPrivate reports whether a directory belongs to this user, and no other can enter it.
func isPrivate(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int64(stat.Uid) == int64(os.Geteuid()) && info.Mode().Perm()&0o077 == 0
}
