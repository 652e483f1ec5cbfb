package host

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPU returns the time that a running process has used, without that of its children.
func CPU(pid int) (time.Duration, error) {
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // the clock of clock_getcpuclockid
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()), nil
}
