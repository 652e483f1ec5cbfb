//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// A load is callers who each bill one random customer after the other.
type load struct {
	name               string
	callers, customers int
	outside            time.Duration // a call to another service, under the lock
	lag                time.Duration // in each direction, to the database and between the instances
}

var loads = []load{
	{name: "single", callers: 1, customers: 10_000, lag: time.Millisecond},
	{name: "short", callers: 256, customers: 10_000, lag: time.Millisecond},
	{name: "slow", callers: 512, customers: 100_000, outside: 200 * time.Millisecond},
	{name: "hot", callers: 128, customers: 1, outside: 5 * time.Millisecond},
}

func (l load) String() string { return l.name }

// result is one turn of one way.
type result struct {
	rate     float64 // requests a second
	p50, p99 float64 // in milliseconds
	trips    float64 // to the database, for each request
}

// measure runs one turn, after a warm-up. It fails if the lock has let two bills get the same number.
func (l load) measure(ctx context.Context, s *service, w way, duration time.Duration) (result, error) {
	if _, err := s.admin.ExecContext(ctx, "TRUNCATE bills, leases"); err != nil {
		return result{}, err
	}
	if _, err := l.offer(ctx, s, w, duration/4); err != nil {
		return result{}, err
	}
	begun, trips := time.Now(), s.trips.Load()
	took, err := l.offer(ctx, s, w, duration)
	if err != nil {
		return result{}, err
	}
	elapsed, n := time.Since(begun), float64(len(took))
	var twice int
	if err := s.admin.QueryRowContext(ctx, "SELECT count(*) - count(DISTINCT (customer, number)) FROM bills").Scan(&twice); err != nil {
		return result{}, err
	}
	if twice > 0 {
		return result{}, fmt.Errorf("%d bills have the number of another", twice)
	}
	slices.Sort(took)
	quantile := func(q float64) float64 { return took[int(q*(n-1))].Seconds() * 1000 }
	return result{rate: n / elapsed.Seconds(), p50: quantile(0.5), p99: quantile(0.99), trips: float64(s.trips.Load()-trips) / n}, nil
}

// offer lets the callers begin requests for a duration, and returns how long each has taken.
func (l load) offer(ctx context.Context, s *service, w way, duration time.Duration) ([]time.Duration, error) {
	took, end := make([][]time.Duration, l.callers), time.Now().Add(duration)
	callers, ctx := errgroup.WithContext(ctx)
	for caller := range l.callers {
		callers.Go(func() error {
			for n := caller; n == caller || time.Now().Before(end); n++ {
				begun := time.Now()
				r := request{instance: s.instances[n%len(s.instances)], customer: fmt.Sprint("c", rand.N(l.customers)), outside: l.outside}
				// A request ends by itself. A shared context would make all callers contend for its mutex.
				if err := cmp.Or(ctx.Err(), w.bill(r, context.Background())); err != nil {
					return err
				}
				took[caller] = append(took[caller], time.Since(begun))
			}
			return nil
		})
	}
	err := callers.Wait()
	return slices.Concat(took...), err
}
