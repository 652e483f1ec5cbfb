package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// heldLock is the lock that refuses.
const heldLock = "held"

// plan says what a run measures.
type plan struct {
	systems  []system
	workers  []int // ascending
	refusers int
	rounds   int
	duration time.Duration
	dir      string
}

// load is one kind of work.
type load struct {
	workers  int
	refusals bool // else pairs of acquire and release
}

// sample is one measurement.
type sample struct {
	rate float64 // pairs or refusals a second
	cpu  float64 // microseconds for each
}

func (p plan) loads() (loads []load) {
	for _, n := range p.workers {
		loads = append(loads, load{workers: n})
	}
	if p.refusers > 0 {
		loads = append(loads, load{workers: p.refusers, refusals: true})
	}
	return loads
}

// run gives each system one turn a round, so that a noisy minute hits all of them.
func (p plan) run(ctx context.Context) (*report, error) {
	r := &report{plan: p, machine: describeMachine(), samples: map[cell][]sample{}}
	for round := range p.rounds {
		for i := range p.systems {
			s := p.systems[(i+round)%len(p.systems)]
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, p.rounds, s.label)
			if err := p.turn(ctx, s, r); err != nil {
				return nil, fmt.Errorf("%s: %w", s.label, err)
			}
		}
	}
	return r, nil
}

// turn starts a system with empty disks, measures each load once, and stops it. No other
// system runs meanwhile, so all CPU time of the process belongs to this one.
func (p plan) turn(ctx context.Context, s system, r *report) (err error) {
	in := &instance{workers: max(slices.Max(p.workers), p.refusers)}
	if in.dir, err = os.MkdirTemp(p.dir, "data-"); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, in.close(), os.RemoveAll(in.dir))
		syscall.Sync() // the next system must not pay for these writes
	}()
	if err := s.start(ctx, in); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	if _, err := in.acquire(ctx, heldLock, "holder"); err != nil {
		return fmt.Errorf("acquire the first lock: %w", err)
	}
	for _, l := range p.loads() {
		runtime.GC()
		if _, err := l.measure(ctx, in, p.duration/4); err != nil {
			return fmt.Errorf("warm up %d workers: %w", l.workers, err)
		}
		got, err := l.measure(ctx, in, p.duration)
		if err != nil {
			return fmt.Errorf("measure %d workers: %w", l.workers, err)
		}
		at := cell{s.name, l}
		r.samples[at] = append(r.samples[at], got)
	}
	return nil
}

// measure has each worker repeat its step for the duration, and at least once. The last
// steps end late. They count, and so does their time.
func (l load) measure(ctx context.Context, in *instance, duration time.Duration) (sample, error) {
	before, err := cpuTime(ctx, in)
	if err != nil {
		return sample{}, err
	}
	var steps atomic.Int64
	var done sync.WaitGroup
	errs := make(chan error, l.workers)
	begun := time.Now()
	for w := range l.workers {
		done.Go(func() {
			n, err := l.work(ctx, in.acquire, w, begun.Add(duration))
			steps.Add(n)
			if err != nil {
				errs <- err
			}
		})
	}
	done.Wait()
	elapsed := time.Since(begun)
	if len(errs) > 0 {
		return sample{}, <-errs
	}
	after, err := cpuTime(ctx, in)
	n := float64(steps.Load())
	return sample{rate: n / elapsed.Seconds(), cpu: float64((after - before).Microseconds()) / n}, err
}

func (l load) work(ctx context.Context, acquire acquireFunc, worker int, end time.Time) (steps int64, err error) {
	ctx, cancel := context.WithDeadline(ctx, end.Add(time.Minute))
	defer cancel()
	lock := fmt.Sprintf("lock-%011d", worker)
	prefix := fmt.Sprintf("%x-%x-", end.UnixMicro(), worker)
	for ; steps == 0 || time.Now().Before(end); steps++ {
		if err := l.step(ctx, acquire, lock, prefix+strconv.FormatInt(steps, 16)); err != nil {
			return steps, err
		}
	}
	return steps, nil
}

// step makes one pair, or gets one refusal. Any other answer is an error.
func (l load) step(ctx context.Context, acquire acquireFunc, lock, id string) error {
	if !l.refusals {
		release, err := acquire(ctx, lock, id)
		if err != nil {
			return err
		}
		return release()
	}
	switch _, err := acquire(ctx, heldLock, id); {
	case err == nil:
		return errors.New("a held lock was granted again")
	case errors.Is(err, errHeld):
		return nil
	default:
		return err
	}
}

// cpuTime is what this process and the system's child have used so far.
func cpuTime(ctx context.Context, in *instance) (time.Duration, error) {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0, fmt.Errorf("read the CPU time: %w", err)
	}
	own := time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	if in.childCPU == nil {
		return own, nil
	}
	child, err := in.childCPU(ctx)
	return own + child, err
}
