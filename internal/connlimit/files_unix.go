//go:build unix

package connlimit

import (
	"errors"
	"iter"
	"math"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// filesRunLow reports whether a connection has taken a file that is kept for
// others, and how many files the process may open. The system gives out the lowest
// free number. So if no client keeps a high one, the high ones stay free for
// others, whatever else the process has open. Files are tight in the last quarter of
// those that clients may take.
func filesRunLow(c net.Conn, listening net.Addr) (limit uint64, tight, low bool) {
	limit = fileLimit()
	room := limit - kept(limit)
	number, ok := fileNumber(c, listening, limit)
	return limit, ok && number >= room-room/4, ok && number >= room
}

// fileNumber returns the number of a new connection's file, if it has one.
func fileNumber(c net.Conn, listening net.Addr, limit uint64) (number uint64, ok bool) {
	if socket, ok := c.(syscall.Conn); ok {
		return numberOf(socket)
	}
	switch listening.(type) {
	case *net.TCPAddr, *net.UnixAddr: // the host has wrapped the socket
		return nextNumber(limit)
	}
	return 0, false // in memory
}

// nextNumber returns the lowest free number. It is usually just above that of the newest file.
// But that file may have a kept number, if a lower one has become free since. So nextNumber
// counts the free numbers, too. If they are fewer than are kept, it returns limit.
func nextNumber(limit uint64) (number uint64, ok bool) {
	probe, err := os.Open(os.DevNull)
	if err != nil {
		return math.MaxUint64, errors.Is(err, syscall.EMFILE)
	}
	defer probe.Close()
	if number, ok = numberOf(probe); !ok || limit > math.MaxInt32 { // no file has such a number
		return number, ok
	}
	missing := kept(limit)
	for range freeNumbers(number+1, limit) {
		if missing--; missing == 0 {
			return number, true
		}
	}
	return limit, true
}

// freeNumbers yields the numbers in [from, to) that no file has. It opens no file, because the
// log may need one meanwhile. If the system does not answer, the numbers count as free.
//
// It begins with the highest numbers, because clients keep none of these. From below, each
// accept would poll all open connections.
func freeNumbers(from, to uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for next := to; next > from; {
			files := make([]unix.PollFd, min(next-from, maxKept))
			for i := range files {
				next--
				files[i] = unix.PollFd{Fd: int32(next), Events: unix.POLLIN}
			}
			_, err := unix.Poll(files, 0)
			for errors.Is(err, unix.EINTR) {
				_, err = unix.Poll(files, 0)
			}
			for _, file := range files {
				if (err != nil || file.Revents&unix.POLLNVAL != 0) && !yield(uint64(file.Fd)) {
					return
				}
			}
		}
	}
}

func numberOf(file syscall.Conn) (number uint64, ok bool) {
	raw, err := file.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { number = uint64(fd) })
	}
	return number, err == nil // otherwise it is closed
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
