package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
)

const (
	callerPeriod    = 200 * time.Millisecond // a caller begins at most one pair in this time
	holderTTL       = 10 * time.Second
	mostConnections = 1024 // of the Redis client
)

var deadlines = map[kind]time.Duration{shortDeadlines: 500 * time.Millisecond, longDeadlines: 20 * time.Second}

func (p plan) overload(part part) load {
	if part == shortOverload {
		return load{p.callers, shortDeadlines}
	}
	return load{p.callers, longDeadlines}
}

// overload is a burst of callers, each of which takes and releases new, free locks.
type overload struct {
	in       *instance
	deadline time.Duration // for the acquire
	end      time.Time     // no pair begins later

	calls, failed, pairs atomic.Int64
}

// measureOverload counts the pairs that end within the duration. Meanwhile, a holder of
// raftlock tries to keep another lock through the same client.
func measureOverload(ctx context.Context, in *instance, l load, duration time.Duration) (result sample, err error) {
	var holder *client.Held
	if in.client != nil {
		if holder, err = client.Hold(ctx, in.client, heldLock, client.WithTTL(holderTTL)); err != nil {
			return sample{}, fmt.Errorf("acquire the unrelated lock: %w", err)
		}
	}
	begun := time.Now()
	o := &overload{in: in, deadline: deadlines[l.kind], end: begun.Add(duration)}
	var callers sync.WaitGroup
	for i := range l.workers {
		callers.Go(func() { o.call(ctx, i, begun.Add(callerPeriod*time.Duration(i)/time.Duration(l.workers))) })
	}
	sleepUntil(ctx, o.end)
	result.Recovery = startProbe(ctx, in, "overload").stop(o.end)
	callers.Wait()
	if holder != nil {
		result.KeptLock = keptLock(ctx, holder)
	}
	result.Rate = float64(o.pairs.Load()) / duration.Seconds()
	result.Failed = float64(o.failed.Load()) / float64(max(1, o.calls.Load()))
	return result, ctx.Err()
}

// call is one caller. Its first pair begins at next.
func (o *overload) call(ctx context.Context, caller int, next time.Time) {
	for i := 0; next.Before(o.end); i++ {
		sleepUntil(ctx, next)
		now := time.Now()
		if ctx.Err() != nil || !now.Before(o.end) {
			return
		}
		next = now.Add(callerPeriod)
		o.calls.Add(1)
		if err := o.pair(ctx, caller, fmt.Sprintf("burst-%d-%d", caller, i)); err != nil {
			o.failed.Add(1)
		} else if !time.Now().After(o.end) {
			o.pairs.Add(1)
		}
	}
}

func (o *overload) pair(ctx context.Context, caller int, lock string) error {
	limited, cancel := context.WithTimeout(ctx, o.deadline)
	defer cancel()
	release, err := o.in.hold(limited, caller, lock)
	if err != nil {
		return err
	}
	return release(ctx)
}

func keptLock(ctx context.Context, holder *client.Held) bool {
	err := holder.Err()
	if err == nil {
		err = holder.Release(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "the unrelated holder did not keep its lock:", err)
	}
	return err == nil
}

func sleepUntil(ctx context.Context, at time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(at)):
	}
}

func (r *report) overloadTable(part part) string {
	l := r.overload(part)
	rows := [][]string{{
		fmt.Sprintf("%d callers for %v, deadline %v", l.workers, r.overloadFor, deadlines[l.kind]), "pairs/s", "ratio to Redis",
		fmt.Sprintf("ratio to %d workers", r.headline().workers), "failed calls", "recovery in s, median / longest", "holder kept its lock",
	}}
	for _, s := range r.systems {
		at := cell{s.name, l}
		if r.samples[at] == nil {
			continue
		}
		recovery := r.figure(at, func(s sample) float64 { return s.Recovery })
		kept := "-"
		if s.isRaftlock() {
			rounds := slices.DeleteFunc(slices.Clone(r.samples[at]), func(s sample) bool { return !s.KeptLock })
			kept = fmt.Sprintf("%d of %d", len(rounds), len(r.samples[at]))
		}
		rows = append(rows, []string{
			s.label, r.rate(s.name, l).String(), r.quotient(at, cell{"redis", l}), r.quotient(at, cell{s.name, r.headline()}),
			fmt.Sprintf("%.0f%%", 100*r.figure(at, func(s sample) float64 { return s.Failed }).median),
			fmt.Sprintf("%.1f / %.1f", recovery.median, recovery.high), kept,
		})
	}
	return table(rows)
}

// quotient divides two rates, or returns a dash if the second is missing or 0.
func (r *report) quotient(ours, other cell) string {
	if r.samples[other] == nil || r.rate(other.system, other.load).median == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", r.rate(ours.system, ours.load).median/r.rate(other.system, other.load).median)
}
