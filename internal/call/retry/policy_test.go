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

func TestPolicyIsPatientUnlessItGivesUpSooner(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Policy)
		want   bool
	}{
		"the default":        {func(*Policy) {}, true},
		"an instance's":      {func(p *Policy) { *p = InstancePolicy() }, true},
		"one more retry":     {func(p *Policy) { p.MaxRetries++ }, true},
		"endless and quick":  {func(p *Policy) { p.MaxRetries, p.InitialBackoff, p.MaxBackoff = math.MaxInt, 0, 0 }, true},
		"a cap never met":    {func(p *Policy) { p.MaxBackoff = time.Second }, true},
		"another multiplier": {func(p *Policy) { p.BackoffMultiplier = 1 }, true},
		"one retry less":     {func(p *Policy) { p.MaxRetries-- }, false},
		"shorter pauses":     {func(p *Policy) { p.InitialBackoff /= 2 }, false},
		"fewer codes":        {func(p *Policy) { p.RetryableErrors = p.RetryableErrors[1:] }, false},
	} {
		p := DefaultPolicy()
		if c.change(&p); p.IsPatient() != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
