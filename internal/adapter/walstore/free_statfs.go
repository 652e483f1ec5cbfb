//go:build linux || darwin || freebsd

package walstore

import "golang.org/x/sys/unix"

// FreeBytes is how much this process may still write to the file system of dir; -1 if that is unknown.
func FreeBytes(dir string) int64 {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil || stat.Blocks == 0 {
		return -1
	}
	return max(0, int64(stat.Bavail)*int64(stat.Bsize))
}
