package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// plan says what a run measures.
type plan struct {
	systems    []system
	only       []target // if set, nothing else is measured
	workers    []int    // ascending
	refusers   int
	rounds     int
	duration   time.Duration
	dir        string
	profiles   string // a directory, or empty
	cpuProfile string // a file, or empty
}

// loads returns the columns of the tables.
func (p plan) loads() (loads []load) {
	for _, n := range p.workers {
		loads = append(loads, load{workers: n})
	}
	if p.refusers > 0 {
		loads = append(loads, load{p.refusers, refusals})
	}
	return loads
}

// run gives each system one turn a round, so that a noisy minute hits all of them.
func (p plan) run(ctx context.Context) (*report, error) {
	r := &report{plan: p, machine: describeMachine(), samples: map[cell][]sample{}}
	// An old commit appears only in its target.
	r.systems = slices.DeleteFunc(slices.Clone(p.systems), func(s system) bool { return s.commit != "" })
	builds, err := os.MkdirTemp("", "raftlock-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(builds)
	for round := range p.rounds {
		for i := range p.systems {
			s := p.systems[(i+round)%len(p.systems)]
			t := p.turn(s, round)
			if len(t.Measurements) == 0 {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, p.rounds, s.label)
			if err := p.runTurn(ctx, t, s, builds); err != nil {
				return nil, fmt.Errorf("%s: %w", s.label, err)
			}
			for _, m := range t.Measurements {
				at := cell{s.name, m.load()}
				r.samples[at] = append(r.samples[at], m.Result)
			}
		}
	}
	return r, nil
}

func (p plan) runTurn(ctx context.Context, t *turn, s system, builds string) error {
	switch {
	case s.commit != "":
		return t.runAtCommit(ctx, s, builds)
	case p.cpuProfile != "":
		return t.run(ctx, s)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return t.runInChild(ctx, s, self)
}

// turn says what a system does in a round. Most of the time goes to the targets.
func (p plan) turn(s system, round int) *turn {
	wanted := p.only
	if wanted == nil {
		wanted = targets
	}
	needed := cellsOf(wanted)
	t := &turn{Dir: p.dir, WarmUp: p.duration / 20}
	for _, l := range append(p.loads(), fewWaiters, manyWaiters, leaderKill) {
		m := measurement{Workers: l.workers, Kind: l.kind, Duration: p.duration}
		if !slices.Contains(needed, cell{s.name, l}) {
			if p.only != nil || s.commit != "" || round%2 == 1 || !slices.Contains(p.loads(), l) {
				continue
			}
			m.Duration /= 5
		}
		if p.profiles != "" {
			m.Profile = filepath.Join(p.profiles, fmt.Sprintf("%s-%v-round%d.pprof", s.name, l, round+1))
		}
		t.Measurements = append(t.Measurements, m)
	}
	return t
}
