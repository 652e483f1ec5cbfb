//go:build unix

package connlimit

import (
	"math"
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
	limit = fileLimit()
	number, room := fileNumber(c), limit-kept(limit)
	return limit, number >= room-room/4, number >= room
}

// MaxStrangers is how many connections of strangers the peer port may keep, now that c has
// come. They may take half of the kept files. But the host may have most of those open. So
// if c has one of the last files, only a few may stay.
func MaxStrangers(c net.Conn) int {
	limit := fileLimit()
	if fileNumber(c) >= limit-kept(limit)/4 {
		return int(kept(limit) / 16)
	}
	return int(kept(limit) / 2)
}

// fileNumber is 0 for a connection that is in memory, wrapped by the host, or closed.
func fileNumber(c net.Conn) (number uint64) {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { number = uint64(fd) }) // fails if it is closed
		}
	}
	return number
}

func kept(limit uint64) uint64 { return min(limit/2, maxKept) }

// fileLimit is how many files the process may open; any number if that is not known.
func fileLimit() uint64 {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return math.MaxUint64
	}
	return uint64(files.Cur) // signed on some systems
}
