// Package bootclock measures the time between two processes on one machine, by the clock that the kernel starts at a boot.
// Nobody can set that clock, and it goes on while no process runs.
package bootclock

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

// An Instant is a reading of a boot clock. The zero value is no reading. Its JSON is part of stored formats: see internal/model/formats.
type Instant struct {
	// Clock is equal for two readings that can be compared.
	Clock  string        `json:"clock"`
	Uptime time.Duration `json:"uptime_ns"`
	// Wall is the wall clock, in µs. It can only discredit a reading: see Since.
	Wall int64 `json:"wall_us"`
}

const (
	// One clock gains at most a driftShare-th of the time on another.
	driftShare = 1000
	// wallSlack is by how much the wall clock may have been corrected between two readings that still count.
	wallSlack = time.Second
)

// Now reads this machine's boot clock. It returns no reading on a system that has none, or hides its boot.
func Now() Instant {
	boot := BootID()
	uptime, offset, ok := read()
	if boot == "" || !ok {
		return Instant{}
	}
	clock := sha256.Sum256([]byte(boot + " " + offset)) // strangers may read it
	return Instant{hex.EncodeToString(clock[:16]), uptime, time.Now().UnixMicro()}
}

// Add returns the instant that is d later.
func (i Instant) Add(d time.Duration) Instant {
	if i.Clock == "" {
		return i
	}
	return Instant{i.Clock, i.Uptime + d, i.Wall + d.Microseconds()}
}

// Since returns a time that has surely passed since an earlier reading, also by a holder's slower clock. It returns false if it cannot tell.
//
// Virtual machines that were cloned with their memory have one boot ID, but each has its own uptime. Only their wall
// clocks show that. So it counts no time that the wall clock denies, and none that only the wall clock shows.
func (i Instant) Since(earlier Instant) (passed time.Duration, ok bool) {
	passed = i.Uptime - earlier.Uptime
	if i.Clock == "" || i.Clock != earlier.Clock || passed < 0 {
		return 0, false
	}
	passed -= passed / driftShare
	byWall := time.UnixMicro(i.Wall).Sub(time.UnixMicro(earlier.Wall))
	if byWall < passed-wallSlack {
		return 0, false
	}
	return max(0, min(passed, byWall)), true
}
