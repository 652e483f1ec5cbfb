package retry

import (
	"math"
	"testing"
	"time"
)

func TestPausesBearWithAnyPolicy(t *testing.T) {
	for _, p := range []Policy{
		{}, DefaultPolicy(),
		{InitialBackoff: -time.Second, MaxBackoff: -time.Second, BackoffMultiplier: -1, JitterFactor: -5},
		{InitialBackoff: math.MaxInt64, MaxBackoff: math.MaxInt64, BackoffMultiplier: math.Inf(1), JitterFactor: 1},
		{InitialBackoff: time.Second, MaxBackoff: time.Minute, BackoffMultiplier: math.NaN(), JitterFactor: math.NaN()},
	} {
		for _, tries := range []int{0, 1, 10, 1000, math.MaxInt} {
			if d := p.Pause(tries); d < MinPause || d > max(MinPause, p.MaxBackoff) {
				t.Errorf("%+v pauses %v after %d", p, d, tries)
			}
		}
	}
	p := Policy{InitialBackoff: time.Second, MaxBackoff: 5 * time.Second, BackoffMultiplier: 2}
	for tries, want := range []time.Duration{1, 2, 4, 5, 5} {
		if got := p.Pause(tries); got != want*time.Second {
			t.Errorf("pause %d is %v", tries, got)
		}
	}
}

func TestJitterKeepsPausesWithinMaxBackoff(t *testing.T) {
	policy := DefaultPolicy()
	seen := map[time.Duration]bool{}
	for range 200 {
		pause := policy.Pause(20)
		if pause > policy.MaxBackoff {
			t.Fatalf("a pause takes %v, the longest is %v", pause, policy.MaxBackoff)
		}
		seen[pause] = true
	}
	if len(seen) == 1 {
		t.Error("all pauses are equal, so callers come back together")
	}
}
