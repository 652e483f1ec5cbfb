package bootclock

import (
	"runtime"
	"testing"
	"time"
)

func TestOnlyTimeThatHasSurelyPassedCounts(t *testing.T) {
	stop := Instant{"a", time.Hour, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()}
	after := func(clock string, uptime, wall time.Duration) Instant {
		return Instant{clock, stop.Uptime + uptime, stop.Add(wall).Wall}
	}
	const cannotTell = -1
	for name, c := range map[string]struct {
		start Instant
		want  time.Duration
	}{
		"the same boot":                     {stop.Add(10 * time.Second), 9990 * time.Millisecond},
		"a wall clock that was set forward": {after("a", time.Second, time.Hour), 999 * time.Millisecond},
		"one that was corrected":            {after("a", 10*time.Second, 9500*time.Millisecond), 9500 * time.Millisecond},
		"a clone that has run for longer":   {after("a", time.Hour, time.Second), cannotTell},
		"a clone that has run for less":     {after("a", -time.Minute, time.Second), cannotTell},
		"another boot":                      {after("b", time.Hour, time.Hour), cannotTell},
		"no reading":                        {Instant{}, cannotTell},
	} {
		if got, ok := c.start.Since(stop); got != max(c.want, 0) || ok != (c.want != cannotTell) {
			t.Errorf("%s: got %v, %v, want %v", name, got, ok, c.want)
		}
	}
	if _, ok := (Instant{}).Add(time.Hour).Since(Instant{}); ok {
		t.Error("two missing readings can be compared")
	}
}

func TestReadingsOfThisMachineCanBeCompared(t *testing.T) {
	if runtime.GOOS == "windows" || BootID() == "" {
		t.Skip("this system has no boot clock")
	}
	begun, first := time.Now(), Now()
	if passed, ok := Now().Since(first); !ok || passed > time.Since(begun)+time.Millisecond {
		t.Errorf("got %v, %v", passed, ok)
	}
}
