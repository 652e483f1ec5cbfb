package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"time"
)

// turn is the work of one system in one round. No other system runs meanwhile, so all CPU
// time of the process belongs to this one.
type turn struct {
	Dir          string
	WarmUp       time.Duration
	RoundTrip    time.Duration
	Silences     int
	Bare         bool          // one caller of Do gets no furniture
	Measurements []measurement // those that need a cluster of their own come last
}

type measurement struct {
	Workers  int
	Kind     kind
	Duration time.Duration
	Profile  string // a file, or empty
	Result   sample
}

func (m *measurement) load() load { return load{m.Workers, m.Kind} }

func (t *turn) has(l load) bool {
	return slices.ContainsFunc(t.Measurements, func(m measurement) bool { return m.load() == l })
}

// run fills in the results. A failure gets a cluster of its own, because it leaves traces.
func (t *turn) run(ctx context.Context, s system) error {
	steady := t.Measurements
	for len(steady) > 0 && steady[len(steady)-1].Kind >= failover {
		last := &steady[len(steady)-1]
		steady = steady[:len(steady)-1]
		err := withInstance(t.Dir, t.RoundTrip, func(in *instance) (err error) {
			last.Result, err = t.measureAlone(ctx, s, in, last)
			return err
		})
		if err != nil {
			return fmt.Errorf("measure %v: %w", last.load(), err)
		}
	}
	if len(steady) == 0 {
		return nil
	}
	return withInstance(t.Dir, t.RoundTrip, func(in *instance) error { return t.measure(ctx, s, in, steady) })
}

func (t *turn) measureAlone(ctx context.Context, s system, in *instance, m *measurement) (sample, error) {
	if m.Kind == failover {
		return measureFailover(ctx, s, in)
	}
	return measureSilence(ctx, in, t.Silences)
}

func (t *turn) measure(ctx context.Context, s system, in *instance, measurements []measurement) error {
	for _, m := range measurements {
		in.workers = max(in.workers, m.Workers)
	}
	if err := s.start(ctx, in); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	release, err := in.acquire(ctx, heldLock, "holder")
	if err != nil {
		return fmt.Errorf("acquire the first lock: %w", err)
	}
	for i := range measurements {
		m := &measurements[i]
		measure := func() error { return t.measureRate(ctx, in, m) }
		if isOneCallerOfDo := m.Workers == 1 && in.do != nil; isOneCallerOfDo && !t.Bare {
			err = furnished(ctx, in, measure)
		} else {
			err = measure()
		}
		if err != nil {
			return fmt.Errorf("measure %v: %w", m.load(), err)
		}
	}
	return release(ctx)
}

func (t *turn) measureRate(ctx context.Context, in *instance, m *measurement) error {
	runtime.GC()
	if _, err := m.load().measure(ctx, in, t.WarmUp); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	return profiled(m.Profile, func() (err error) {
		m.Result, err = m.load().measure(ctx, in, m.Duration)
		return err
	})
}

// profiled calls work. Unless name is empty, it writes a CPU profile to that file.
func profiled(name string, work func() error) error {
	if name == "" {
		return work()
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	if err = pprof.StartCPUProfile(file); err == nil {
		err = work()
		pprof.StopCPUProfile()
	}
	return errors.Join(err, file.Close())
}
