package main

import (
	"fmt"
	"slices"
	"strings"
)

// target is a comparison that raftlock is tuned for.
type target struct {
	name, label string
	ratios      []ratio
}

// ratio divides two figures. The bound is the least for rates, and the most for a failover.
type ratio struct {
	ours, other cell
	bound       float64
}

var (
	fewWaiters  = load{16, handOvers}
	manyWaiters = load{256, handOvers}
	leaderKill  = load{1, failover}
)

var targets = []target{
	{"join", "Do, Join to InitialCluster, leader", ofPairs("join", "do", []int{1, 64, 256}, 0.85, 0.85, 0.85)},
	{"join-follower", "Do, Join to InitialCluster, follower", ofPairs("join-follower", "do-follower", []int{256}, 0.74)},
	{"do", "Do to raw, in process", ofPairs("do", "leader", []int{64, 256, 1024}, 0.7, 0.7, 0.7)},
	{"redis", "remote Do to Redis", ofPairs("do-remote", "redis", []int{64, 256, 1024}, 1, 1.3, 1.5)},
	{"fleet", "a client for each worker, to Redis", ofPairs("join-fleet", "redis", []int{256}, 0.6)},
	{"follower", "raw, follower to leader", ofPairs("follower", "leader", []int{256, 1024}, 0.65, 0.65)},
	{"baseline", "raw, to commit " + baseline, ofPairs("leader", "baseline", []int{1, 64}, 1, 1)},
	{"hand-overs", "hand-overs/s, remote Do, to 16 waiters", []ratio{{cell{"do-remote", manyWaiters}, cell{"do-remote", fewWaiters}, 0.9}}},
	{"failover", "failover in ms, to etcd", []ratio{{cell{"remote", leaderKill}, cell{"etcd-remote", leaderKill}, 0.2}}},
}

func ofPairs(ours, other string, workers []int, bounds ...float64) (ratios []ratio) {
	for i, n := range workers {
		ratios = append(ratios, ratio{cell{ours, load{n, pairs}}, cell{other, load{n, pairs}}, bounds[i]})
	}
	return ratios
}

func targetNames() (names []string) {
	for _, t := range targets {
		names = append(names, t.name)
	}
	return names
}

// chooseTargets reads the flag -targets.
func chooseTargets(list string) (chosen []target, err error) {
	switch list {
	case "":
		return nil, nil
	case "all":
		return targets, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(targetNames(), name)
		if i < 0 {
			return nil, fmt.Errorf("-targets: %q is none of %s", name, strings.Join(targetNames(), ", "))
		}
		chosen = append(chosen, targets[i])
	}
	return chosen, nil
}

// cellsOf returns the figures that these targets need, each once.
func cellsOf(targets []target) (cells []cell) {
	for _, t := range targets {
		for _, q := range t.ratios {
			for _, at := range []cell{q.ours, q.other} {
				if !slices.Contains(cells, at) {
					cells = append(cells, at)
				}
			}
		}
	}
	return cells
}

// targetTable has a row for each ratio whose two figures were measured.
func (r *report) targetTable() string {
	rows := [][]string{{"target", "workers", "first", "second", "ratio", "wanted", "met"}}
	for _, t := range targets {
		for _, q := range t.ratios {
			if r.samples[q.ours] != nil && r.samples[q.other] != nil {
				rows = append(rows, r.targetRow(t.label, q))
			}
		}
	}
	return table(rows)
}

func (r *report) targetRow(label string, q ratio) []string {
	ours, other := r.rate(q.ours.system, q.ours.load), r.rate(q.other.system, q.other.load)
	sign, met := "≥ ", ours.median >= q.bound*other.median
	if q.ours.load.kind == failover {
		ours, other = r.p50(q.ours), r.p50(q.other)
		sign, met = "≤ ", ours.median <= q.bound*other.median
	}
	verdict := "no"
	if met {
		verdict = "yes"
	}
	return []string{label, fmt.Sprint(q.ours.load.workers), ours.String(), other.String(), fmt.Sprintf("%.2f", ours.median/other.median), sign + short(q.bound), verdict}
}
