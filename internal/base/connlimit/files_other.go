//go:build !unix

package connlimit

import (
	"math"
	"net"
)

// filesRunLow is for systems where a process may open only so many files.
func filesRunLow(net.Conn, net.Addr) files { return files{limit: math.MaxUint64} }

// MaxStrangers is how many connections of strangers the peer port may keep.
func MaxStrangers() int { return maxKept / 2 }
