//go:build unix

package exit

import (
	"os"

	"golang.org/x/sys/unix"
)

// raise sends a signal to this process. It avoids os.FindProcess, which on Linux starts a child
// that shares our memory and handlers. A second ^C would reach that child, and crash this process.
func raise(sig unix.Signal) error { return unix.Kill(os.Getpid(), sig) }
