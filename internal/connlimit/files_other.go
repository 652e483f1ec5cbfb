//go:build !unix

package connlimit

import (
	"math"
	"net"
)

// filesRunLow is for systems where a process may open only so many files.
func filesRunLow(net.Conn, net.Addr) (limit uint64, tight, low bool) {
	return math.MaxUint64, false, false
}

// MaxStrangers is how many connections of strangers the peer port may keep.
func MaxStrangers() int { return maxKept / 2 }
