//go:build linux || darwin || freebsd

package walstore

import "golang.org/x/sys/unix"

func space(dir string) (free, size int64) {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil || stat.Blocks == 0 {
		return -1, -1
	}
	return max(0, int64(stat.Bavail)*int64(stat.Bsize)), int64(stat.Blocks) * int64(stat.Bsize)
}
