//go:build unix

package connlimit

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// filesRunLow reports whether a connection has taken a file that is kept for
// others, and how many files the process may open. The system gives out the lowest
// free number. So if no client keeps a high one, the high ones stay free for
// others, whatever else the process has open. Files are tight in the last quarter of
// those that clients may take.
func filesRunLow(c net.Conn) (limit uint64, tight, low bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, false, false // in memory, or wrapped by the host
	}
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 0, false, false
	}
	limit = uint64(files.Cur) // signed on some systems
	raw, err := socket.SyscallConn()
	if err != nil {
		return limit, false, false // it is closed
	}
	err = raw.Control(func(fd uintptr) {
		room := limit - min(limit/2, maxKept)
		tight, low = uint64(fd) >= room-room/4, uint64(fd) >= room
	})
	return limit, tight, low && err == nil
}
