package e2e

import "golang.org/x/sys/unix"

func bootNow() bootTime {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err)
	}
	return bootTime(now.Nano())
}
