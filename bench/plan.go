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
	parts      []part
	only       []target // if set, nothing else is measured
	workers    []int    // ascending
	refusers   int
	rounds     int
	duration   time.Duration
	silences   int // in each round
	roundTrip  time.Duration
	bare       bool
	against    string // a commit, or empty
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

// headline is the load of the bars: 256 workers, or else the most.
func (p plan) headline() load {
	if slices.Contains(p.workers, 256) {
		return load{workers: 256}
	}
	return load{workers: slices.Max(p.workers)}
}

// run gives each system one turn a round, so that a noisy minute hits all of them.
func (p plan) run(ctx context.Context) (*report, error) {
	r := &report{plan: p, machine: describeMachine(), samples: map[cell][]sample{}}
	// The baseline appears only in its target.
	r.systems = slices.DeleteFunc(slices.Clone(p.systems), func(s system) bool { return s.commit == baseline && s.twinOf == "" })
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

// turn says what a system does in a round.
func (p plan) turn(s system, round int) *turn {
	t := &turn{Dir: p.dir, WarmUp: p.duration / 20, RoundTrip: p.roundTrip, Silences: p.silences, Bare: p.bare}
	add := func(l load, duration time.Duration) {
		m := measurement{Workers: l.workers, Kind: l.kind, Duration: duration}
		if p.profiles != "" {
			m.Profile = filepath.Join(p.profiles, fmt.Sprintf("%s-%v-round%d.pprof", s.name, l, round+1))
		}
		t.Measurements = append(t.Measurements, m)
	}
	if p.measures(s, rates) {
		for _, l := range append(p.loads(), fewWaiters, manyWaiters, leaderKill) {
			if p.includes(s, l) && !t.has(l) {
				add(l, p.duration)
			}
		}
	}
	if p.measures(s, silence) && p.silences > 0 {
		add(leaderSilence, 0)
	}
	return t
}

func (p plan) measures(s system, part part) bool {
	return slices.Contains(p.parts, part) && s.isIn(part)
}

// includes reports whether a load of the rates is measured. All get the same time, in every round.
func (p plan) includes(s system, l load) bool {
	wanted := p.only
	if wanted == nil {
		wanted = targets
	}
	switch {
	case l == manyWaiters && p.roundTrip > 0: // one step of each would take minutes
		return false
	case slices.Contains(cellsOf(wanted), cell{s.original(), l}):
		return true
	}
	isBaseline := s.commit != "" && s.twinOf == ""
	return p.only == nil && !isBaseline && slices.Contains(p.loads(), l)
}
