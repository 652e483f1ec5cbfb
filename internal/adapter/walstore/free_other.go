//go:build !linux && !darwin && !freebsd && !windows

package walstore

func space(string) (free, size int64) { return -1, -1 }
