//go:build !linux && !darwin

package clock

import "time"

// kernelSlept would be the time that Go's monotonic clock has missed in a suspend.
// On Windows that clock goes on, so nothing is missed. Elsewhere it is not known:
// a holder is told by its next renewal, and its token is refused.
func kernelSlept() time.Duration { return 0 }
