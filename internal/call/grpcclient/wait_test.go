package grpcclient

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/call/retry"
)

// The cluster's own default is asked for first, and then what is left of it.
func TestAWaitOfTheDefaultTakenUpAgain(t *testing.T) {
	x := exchange{Call: retry.Call{Wait: retry.MaxWait, Unsure: true}}
	if got := x.restOfWait(); got != 0 {
		t.Errorf("the first attempt asks for %v", got)
	}
	for waited, want := range map[time.Duration]time.Duration{20 * time.Second: 40 * time.Second, 2 * time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			x.firstSent = time.Now()
			time.Sleep(waited)
			if got := x.restOfWait(); got != want {
				t.Errorf("after %v it asks for %v", waited, got)
			}
		})
	}
}

// The attempt's time must not overflow. The client would repeat the call at another member too soon.
func TestAttemptHasTimeUnderTheLongestRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := exchange{Call: retry.Call{Timeout: math.MaxInt64, Sent: time.Now(), Policy: new(retry.DefaultPolicy())}}
		time.Sleep(time.Millisecond) // outside a bubble, time passes between two readings of the clock
		ctx, cancel := context.WithTimeout(t.Context(), x.Timeout)
		defer cancel()
		if share := x.attemptTimeout(ctx, 2); share < time.Hour {
			t.Errorf("the attempt gets %v", share)
		}
	})
}

// Limits.MaxWait may be longer than a day.
func TestCallOutlastsAWaitOfOverADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, wait := range []time.Duration{48 * time.Hour, math.MaxInt64} {
			x := exchange{Call: retry.Call{Wait: wait, Timeout: time.Minute, Begun: time.Now()}, life: t.Context()}
			ctx := x.bound(t.Context())
			if left, _ := x.Clock.Left(ctx); left < wait {
				t.Errorf("a wait of %v is given up after %v", wait, left)
			}
			x.unbind()
		}
	})
}
