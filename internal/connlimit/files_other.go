//go:build !unix

package connlimit

import "net"

// filesRunLow is for systems where a process may open only so many files.
func filesRunLow(net.Conn) (limit uint64, tight, low bool) { return 0, false, false }

// KeptFiles is how many files of the process clients cannot take.
func KeptFiles() int { return maxKept }
