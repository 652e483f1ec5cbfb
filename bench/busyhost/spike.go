package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// spike is the load of one measurement.
type spike struct {
	*service
	running                     sync.WaitGroup
	finished, probes, unhealthy atomic.Int64
	faultAt                     time.Time
	watched                     time.Duration // after the fault; 0 without one
}

func measure(ctx context.Context, shape shape, o options) (r result, err error) {
	s := &spike{service: new(service)}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(shape, o); err != nil {
		return r, err
	}
	leader, term, err := s.settle(ctx, shape.Role)
	if err != nil {
		return r, err
	}
	counts := func(i int) bool { return shape.counts(i, leader) }
	lasting, cancel := context.WithTimeout(ctx, o.Length)
	defer cancel()
	var begun [instances]error
	for i := range instances {
		if shape.Workers > 0 || o.Traces != "" {
			s.running.Go(func() { _, begun[i] = s.get(i, "/begin") })
		}
		if shape.isBusy(i, leader) {
			s.saturate(lasting, i, shape.Requests)
		}
		s.every(lasting, 100*time.Millisecond, func() { _, _ = s.get(i, "/lock") }) // the instance counts
		if counts(i) {
			s.every(lasting, time.Second, func() { s.probe(i) })
		}
	}
	if shape.fault != "" && sleep(lasting, faultAfter) {
		s.faultAt, s.watched = time.Now(), o.Length-faultAfter
		err = s.inflict(shape.fault, leader)
		<-lasting.Done()
		_ = s.processes[leader].Process.Kill() // that ends the requests to it; it may be dead already
	}
	s.running.Wait()
	r = result{rate: float64(s.finished.Load()) / o.Length.Seconds(), unhealthy: float64(s.unhealthy.Load()) / float64(s.probes.Load())}
	err = errors.Join(err, s.collect(&r, term, counts), errors.Join(begun[:]...), ctx.Err())
	return r, err
}

// saturate keeps so many requests open at an instance, for as long as it lives.
func (s *spike) saturate(ctx context.Context, instance, requests int) {
	for range requests {
		s.running.Go(func() {
			for {
				if _, err := s.get(instance, "/compute"); err != nil || ctx.Err() != nil {
					return
				}
				s.finished.Add(1)
			}
		})
	}
}

// every starts call at each interval, however long the earlier ones take.
func (s *spike) every(ctx context.Context, interval time.Duration, call func()) {
	s.running.Go(func() {
		for ok := true; ok; ok = sleep(ctx, interval) {
			s.running.Go(call)
		}
	})
}

func (s *spike) probe(instance int) {
	s.probes.Add(1)
	if _, err := s.get(instance, "/health"); err != nil {
		s.unhealthy.Add(1)
	}
}

func (s *spike) collect(r *result, firstTerm uint64, counts func(int) bool) error {
	var took []float64
	failed := 0
	for i := range instances {
		if !counts(i) {
			continue
		}
		seen, err := s.stats(i)
		if err != nil {
			return err
		}
		took, failed = append(took, seen.Took...), failed+seen.Failed
		r.lost10, r.lost30, r.lostLeads = r.lost10+seen.Lost10, r.lost30+seen.Lost30, r.lostLeads+seen.LostLeads
		r.outage = max(r.outage, outage(seen.Grants, s.faultAt, s.watched).Seconds())
		r.elections = max(r.elections, int(seen.Term)-int(firstTerm))
	}
	r.took, r.served = median(took), float64(len(took))/float64(len(took)+failed)
	return nil
}
