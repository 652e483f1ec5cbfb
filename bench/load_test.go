package main

import (
	"context"
	"testing"
	"time"
)

func grantAlways(context.Context, string, string) (releaseFunc, error) {
	return func(context.Context) error { return nil }, nil
}

func TestGrantOfAHeldLockFailsTheRun(t *testing.T) {
	if _, err := (load{workers: 2, kind: refusals}).measure(t.Context(), &instance{acquire: grantAlways}, 0); err == nil {
		t.Error("a grant counted as a refusal")
	}
}

func TestCPUOfAChildCounts(t *testing.T) {
	var used time.Duration
	in := &instance{acquire: grantAlways, childCPU: func(context.Context) (time.Duration, error) {
		used += 2 * time.Hour
		return used, nil
	}}
	got, err := load{workers: 2}.measure(t.Context(), in, 0) // one pair for each worker
	if hours := int(got.CPU / 3600e6); err != nil || hours != 1 {
		t.Errorf("a pair took %d hours, want 1 (error: %v)", hours, err)
	}
}

func TestPercentile(t *testing.T) {
	var times []time.Duration
	for i := range 200 {
		times = append(times, time.Duration(i+1)*time.Millisecond)
	}
	if got := [...]float64{percentile(times, 50), percentile(times, 99), percentile(times[:1], 99)}; got != [...]float64{100, 198, 1} {
		t.Errorf("got %v, want 100, 198 and 1", got)
	}
}
