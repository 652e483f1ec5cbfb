package bootclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// BootID differs after each boot. It is "" after an error.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}

func read() (uptime time.Duration, offset string, ok bool) {
	var now unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &now)
	return time.Duration(now.Nano()), "", err == nil
}
