package bootclock

import (
	"strconv"
	"time"

	"golang.org/x/sys/windows/registry"
)

// BootID counts the boots. A restored image boots with a higher count than any of its directories has.
func BootID() string {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, `SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters`, registry.QUERY_VALUE)
	if err != nil {
		return ""
	}
	defer func() { _ = key.Close() }() // it was only read
	count, _, err := key.GetIntegerValue("BootId")
	if err != nil {
		return ""
	}
	return strconv.FormatUint(count, 10)
}

// read has no reading, because other machines have the same count of boots.
func read() (uptime time.Duration, offset string, ok bool) { return 0, "", false }
