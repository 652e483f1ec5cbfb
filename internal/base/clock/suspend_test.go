package clock

import (
	"testing"
	"time"
)

func TestSuspendMeterAsksTheKernelOnlyIfASuspendIsPossible(t *testing.T) {
	for name, c := range map[string]struct {
		monotonic, wall time.Duration
		asks            bool
	}{
		"awake":               {time.Millisecond, time.Millisecond, false},
		"short suspend":       {time.Millisecond, time.Millisecond + SleepNoise/2, true},
		"wall clock set back": {time.Millisecond, -time.Hour, true},
		"old reading":         {maxReadingAge, maxReadingAge, true},
	} {
		var m suspendMeter
		start := time.Now()
		m.slept(start, 0, func() time.Duration { return time.Second })
		got := m.slept(start.Add(c.monotonic), int64(c.wall), func() time.Duration { return time.Minute })
		if (got == time.Minute) != c.asks {
			t.Errorf("%s: slept %v, want the kernel asked: %t", name, got, c.asks)
		}
	}
}
