//go:build !linux

package supervise

import (
	"io"
	"math"
	"os"
	"syscall"
)

// Supported says whether Run can work here.
const Supported = false

// Now is never before any end, where there is no clock to share.
func Now() Instant { return math.MaxInt64 }

// Run returns ErrUnsupported.
func Run(Spec) (Result, error) { return Result{}, ErrUnsupported }

// ReapChildren does nothing: no orphan falls to this process.
func ReapChildren() {}

// Ignores is always false: nobody can tell here.
func Ignores(int, syscall.Signal) bool { return false }

// InForeground is always false: nobody can tell here.
func InForeground() bool { return false }

// StopsAtAWrite is always false: nobody can tell here.
func StopsAtAWrite() bool { return false }

func deaf() []os.Signal { return nil }

func watch(_ io.Reader, _, log io.Writer) int {
	complain(log, ErrUnsupported.Error())
	return 1
}

func standBy(io.Reader) int { return 1 }

func passGate(_ []string, log io.Writer) int {
	complain(log, ErrUnsupported.Error())
	return 1
}
