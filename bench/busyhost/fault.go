package main

import (
	"fmt"
	"os"
	"time"
)

// fault is what happens to the leader, faultAfter into the spike.
type fault string

const (
	hangs  fault = "hangs"
	dies   fault = "dies"
	closes fault = "closes"

	faultAfter = 5 * time.Second
)

func (s *spike) inflict(f fault, leader int) error {
	switch process := s.processes[leader].Process; f {
	case hangs:
		return freeze(process)
	case dies:
		return process.Kill()
	case closes:
		return process.Signal(os.Interrupt)
	}
	return fmt.Errorf("unknown fault %q", f)
}

// grant is a call that has got its lock.
type grant struct{ Begun, At time.Time }

// outage is the time from a fault to the first grant of a call that began after it, and at most limit.
func outage(grants []grant, fault time.Time, limit time.Duration) time.Duration {
	for _, g := range grants {
		if g.Begun.After(fault) {
			limit = min(limit, g.At.Sub(fault))
		}
	}
	return limit
}
