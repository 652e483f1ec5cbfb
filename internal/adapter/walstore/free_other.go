//go:build !linux && !darwin && !freebsd && !windows

package walstore

// FreeBytes returns -1: the free space is unknown on this system.
func FreeBytes(string) int64 { return -1 }
