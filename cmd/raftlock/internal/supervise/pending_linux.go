package supervise

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// signalSet has a bit for each of the signals 1 to 64, as in /proc.
type signalSet uint64

func setOf(sig unix.Signal) signalSet { return 1 << (sig - 1) }

func (set signalSet) has(sig unix.Signal) bool { return set&setOf(sig) != 0 }

// only returns the signals of the set that pass a test.
func (set signalSet) only(passes func(unix.Signal) bool) signalSet {
	for sig := unix.Signal(1); sig <= 64; sig++ {
		if !passes(sig) {
			set &^= setOf(sig)
		}
	}
	return set
}

// pendingSignals returns the signals that a process was sent and has not taken. It is empty if nobody can tell.
func pendingSignals(pid int) signalSet {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // it may have ended
	_, rest, _ := bytes.Cut(status, []byte("\nShdPnd:\t"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	pending, _ := strconv.ParseUint(string(line[max(0, len(line)-16):]), 16, 64) // MIPS has 128 signals
	return signalSet(pending)
}
