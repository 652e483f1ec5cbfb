//go:build unix

package connlimit

import (
	"errors"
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
// those that clients may take. The last files are the higher half of those that are kept.
func filesRunLow(c net.Conn, listening net.Addr) files {
	limit := fileLimit()
	room := limit - kept(limit)
	number, ok := fileNumber(c, listening, limit)
	if !ok {
		return files{limit: limit}
	}
	return files{limit: limit, tight: number >= room-room/4, low: number >= room, last: number >= limit-kept(limit)/2}
}

// fileNumber returns the number of a new connection's file, if it has one.
func fileNumber(c net.Conn, listening net.Addr, limit uint64) (number uint64, ok bool) {
	if socket, ok := c.(syscall.Conn); ok {
		return numberOf(socket)
	}
	switch listening.(type) {
	case *net.TCPAddr, *net.UnixAddr: // the host has wrapped the socket
		return nextNumber(limit, os.DevNull, isFree)
	}
	return 0, false // in memory
}

// nextNumber returns the lowest free number. It is usually just above that of the newest file.
// But that file may have a kept number, if a lower one has become free since. So nextNumber
// counts the free numbers, too. If they are fewer than are kept, it returns limit.
//
// It opens only the file probe, because the log may need one meanwhile. It counts from the
// highest number, because clients keep none of these. From below, each accept would visit
// all open connections.
func nextNumber(limit uint64, probe string, isFree func(number uint64) bool) (number uint64, ok bool) {
	file, err := os.Open(probe)
	if errors.Is(err, syscall.EMFILE) {
		return math.MaxUint64, true
	}
	if err == nil { // a sandbox may hide it; then only the count is known
		defer file.Close()
		number, _ = numberOf(file)
	}
	if limit > math.MaxInt32 || keptSeemFree(limit, isFree) { // no file has a number above MaxInt32
		return number, true
	}
	missing := kept(limit)
	for next := limit; next > number+1; next-- {
		if isFree(next - 1) {
			if missing--; missing == 0 {
				return number, true
			}
		}
	}
	return limit, true
}

// keptSeemFree looks at every 16th kept number, from the lowest, which the system gives out first.
// A count of all would take three times as long as the rest of an accept.
func keptSeemFree(limit uint64, isFree func(number uint64) bool) bool {
	for number := limit - kept(limit); number < limit; number += 16 {
		if !isFree(number) {
			return false
		}
	}
	return true
}

// isFree reports whether no file has a number; also if the system does not answer. It does not
// touch the file, which may be the host's. A poll could take an event away, or hang.
func isFree(number uint64) bool {
	_, err := unix.FcntlInt(uintptr(number), unix.F_GETFD, 0)
	return err != nil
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
