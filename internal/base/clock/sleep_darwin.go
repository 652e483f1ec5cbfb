package clock

import "golang.org/x/sys/unix"

// Only the first clock counts a suspend. Go's monotonic time is the second.
const withSleep, withoutSleep = unix.CLOCK_MONOTONIC_RAW, unix.CLOCK_UPTIME_RAW
