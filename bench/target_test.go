package main

import "testing"

func TestTargetsWantHighRatesAndShortFailovers(t *testing.T) {
	r := &report{samples: map[cell][]sample{
		{"do-remote", manyWaiters}:  {{Rate: 100}},
		{"do-remote", fewWaiters}:   {{Rate: 800}},
		{"remote", leaderKill}:      {{P50: 100}},
		{"etcd-remote", leaderKill}: {{P50: 800}},
	}}
	wantAll(t, r.targetTable(), "| 256 | 100 ±0% | 800 ±0% | 0.12 | ≥ 0.9 | no |", "| 1 | 100 ±0% | 800 ±0% | 0.12 | ≤ 0.2 | yes |")
}

func TestUnknownTargetIsRefused(t *testing.T) {
	if chosen, err := chooseTargets("do,folower"); err == nil {
		t.Errorf("chose %v", chosen)
	}
}
