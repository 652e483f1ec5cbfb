//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// load is an order for callers that take and release locks, each one after the other.
// caller.py and caller.mjs read it as JSON, and answer with an outcome.
type load struct {
	Callers   int
	Seconds   float64
	Contended bool // all callers want one lock; otherwise each has its own
}

// outcome has its times in seconds.
type outcome struct {
	Locks  int
	Median float64
	CPU    float64 // of the callers; 0 if they run in a server
}

// driver carries out loads through one interface.
type driver func(load) (outcome, error)

// pairFunc takes a lock and releases it.
type pairFunc func(ctx context.Context, lock string) error

// offer runs the load in this process. Each caller takes at least one lock.
func (l load) offer(ctx context.Context, pair pairFunc) (outcome, error) {
	before, took := ownCPU(), make([][]time.Duration, l.Callers)
	end := time.Now().Add(time.Duration(l.Seconds * float64(time.Second)))
	callers, ctx := errgroup.WithContext(ctx)
	for i := range l.Callers {
		lock := fmt.Sprint("free/", i)
		if l.Contended {
			lock = "contended"
		}
		callers.Go(func() error {
			for len(took[i]) == 0 || time.Now().Before(end) {
				begun := time.Now()
				if err := cmp.Or(ctx.Err(), pair(ctx, lock)); err != nil {
					return err
				}
				took[i] = append(took[i], time.Since(begun))
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		return outcome{}, err
	}
	used, all := ownCPU()-before, slices.Concat(took...)
	return outcome{len(all), median(all).Seconds(), used.Seconds()}, nil
}

// ownCPU includes the commands that have ended.
func ownCPU() (used time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		_ = syscall.Getrusage(who, &u) // its arguments are valid
		used += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return used
}

func median[T cmp.Ordered](values []T) T {
	slices.Sort(values)
	return values[len(values)/2]
}
