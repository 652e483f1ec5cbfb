// Package sockerr recognizes socket errors on all systems.
//
// On Windows, constants such as syscall.EADDRINUSE exist, but sockets return Winsock's own numbers.
package sockerr

import (
	"errors"
	"syscall"
)

// ResetPattern is a regular expression for the text of a failed read or write on a connection that the other side has closed.
// It is for errors that have passed through gRPC, which keeps only their text.
const ResetPattern = `(?:(?:read|write): (?:connection reset by peer|broken pipe)|wsa(?:recv|send): (?:` +
	`An existing connection was forcibly closed by the remote host|` +
	`An established connection was aborted by the software in your host machine|` + // after a write to a closed connection
	`Connection reset by peer)\.)` // Wine

// Is reports whether err wraps errno or its Winsock equivalent.
func Is(err error, errno syscall.Errno) bool {
	return errors.Is(err, errno) || errors.Is(err, winsock(errno))
}

// winsock needs no build constraint, because no other system has errors with these numbers.
func winsock(errno syscall.Errno) syscall.Errno {
	switch errno {
	case syscall.EBADF:
		return 10009
	case syscall.EINVAL:
		return 10022
	case syscall.ENOTSOCK:
		return 10038
	case syscall.EADDRINUSE:
		return 10048
	case syscall.ECONNRESET:
		return 10054
	case syscall.ECONNREFUSED:
		return 10061
	}
	return errno
}
