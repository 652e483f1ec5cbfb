package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Calls are normal when normalPairs in a row succeed, each within normalPair and a few round trips.
const (
	normalPairs = 20
	normalPair  = 100 * time.Millisecond
	probeRest   = 10 * time.Millisecond // between two pairs
	probeLimit  = 30 * time.Second      // how long stop waits for normal calls
)

// probe is one caller that makes pairs on new locks, to see when calls are normal.
type probe struct {
	cancel   context.CancelFunc
	stopping atomic.Bool
	lastSlow chan time.Time
}

// startProbe starts the calls. The name must be unique in the cluster.
func startProbe(ctx context.Context, in *instance, name string) *probe {
	ctx, cancel := context.WithCancel(ctx)
	p := &probe{cancel: cancel, lastSlow: make(chan time.Time, 1)}
	prefix := fmt.Sprintf("probe-%s-%x-", name, time.Now().UnixMicro())
	go func() {
		var lastSlow time.Time
		for i, normal := 0, 0; normal < normalPairs && ctx.Err() == nil; i++ {
			lock, counts, begun := fmt.Sprint(prefix, i), p.stopping.Load(), time.Now()
			if err := in.pair(ctx, lock, lock); err != nil || time.Since(begun) > normalPair+6*in.roundTrip {
				lastSlow, normal = time.Now(), 0
			} else if counts {
				normal++
			}
			time.Sleep(probeRest)
		}
		p.lastSlow <- lastSlow
	}()
	return p
}

// stop lets the probe go on until calls are normal. It returns how long after since the last
// slow or failed pair ended, in seconds. If calls do not become normal, that is about probeLimit.
func (p *probe) stop(since time.Time) float64 {
	defer p.cancel()
	defer time.AfterFunc(probeLimit, p.cancel).Stop()
	p.stopping.Store(true)
	return max(0, (<-p.lastSlow).Sub(since).Seconds())
}
