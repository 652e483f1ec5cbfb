package main

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// stalledUntil grants at once from a given time on. Earlier calls wait for it, or for their deadline.
func stalledUntil(end time.Time) *instance {
	return &instance{acquire: func(ctx context.Context, lock, id string) (releaseFunc, error) {
		sleepUntil(ctx, end)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return grantAlways(ctx, lock, id)
	}}
}

func TestOverloadCountsTimelyPairsAndTheRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		kind  kind
		stall time.Duration
		want  sample
	}{
		"each caller makes five pairs a second": {shortDeadlines, 0, sample{Rate: 50}},
		"short deadlines fail in a stall":       {shortDeadlines, 7 * time.Second, sample{Failed: 1, Recovery: 3}},
		"late pairs do not count":               {longDeadlines, 7 * time.Second, sample{Recovery: 3}},
		"the wait for normal calls ends":        {shortDeadlines, time.Hour, sample{Failed: 1, Recovery: probeLimit.Seconds()}},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := measureOverload(t.Context(), stalledUntil(time.Now().Add(c.stall)), load{10, c.kind}, 4*time.Second)
			if err != nil || got.Rate != c.want.Rate || got.Failed != c.want.Failed || math.Abs(got.Recovery-c.want.Recovery) > 0.001 {
				t.Errorf("%s: got %+v, want %+v (error: %v)", name, got, c.want, err)
			}
		})
	}
}

func TestOverloadTableComparesWithRedisAndTheOwnRate(t *testing.T) {
	r := example()
	r.callers, r.systems[1].label = 8000, "raftlock"
	l := r.overload(longOverload)
	r.samples[cell{"redis", l}] = []sample{{Rate: 10e3}}
	r.samples[cell{"remote", l}] = []sample{{Rate: 20e3, Failed: 0.5, Recovery: 1, KeptLock: true}, {Rate: 20e3, Failed: 0.5, Recovery: 3}}
	wantAll(t, r.summary(), "| raftlock | 20k ±0% | 2.00 | 0.25 | 50% | 2.0 / 3.0 | 1 of 2 |")
}
