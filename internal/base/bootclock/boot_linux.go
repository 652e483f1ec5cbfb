package bootclock

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// BootID differs after each boot. It is "" if the system hides it.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

// read also returns the offsets of the time namespace, which shift the clock of a container within one boot.
func read() (uptime time.Duration, offset string, ok bool) {
	offsets, err := os.ReadFile("/proc/self/timens_offsets")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // without the file, the kernel has no such namespaces
		return 0, "", false
	}
	// The file describes the namespace of this process's children.
	own, _ := os.Readlink("/proc/self/ns/time")
	ofChildren, _ := os.Readlink("/proc/self/ns/time_for_children")
	var now unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now)
	return time.Duration(now.Nano()), string(offsets), err == nil && own == ofChildren
}
