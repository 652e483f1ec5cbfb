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
	socket, ok := c.(syscall.Conn)
	if !ok {
		return limit, false, false // in memory, or wrapped by the host
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return limit, false, false // it is closed
	}
	err = raw.Control(func(fd uintptr) {
		room := limit - kept(limit)
		tight, low = uint64(fd) >= room-room/4, uint64(fd) >= room
	})
	return limit, tight, low && err == nil
}

// MaxStrangers is how many connections of strangers the peer port may keep. Their share of the
// files is small, because the host may have most files open. A host that has nearly all of them
// open can still run out. With fewer than 8, a flood from one address would displace the members.
func MaxStrangers() int { return int(min(max(fileLimit()/32, 8), maxKept/2)) }

func kept(limit uint64) uint64 { return min(limit/2, maxKept) }

// fileLimit is how many files the process may open; any number if that is not known.
func fileLimit() uint64 {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return math.MaxUint64
	}
	return uint64(files.Cur) // signed on some systems
}
