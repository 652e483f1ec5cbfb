//go:build !linux && !darwin && !windows

package bootclock

import "time"

// BootID is "", because this system does not tell its boots apart.
func BootID() string { return "" }

func read() (uptime time.Duration, offset string, ok bool) { return 0, "", false }
