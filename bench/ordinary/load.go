//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A load is pairs that arrive at random times, whatever the answers are. Each takes a new lock.
type load struct {
	name     string
	rate     int // pairs a second, of all instances
	busyDisk bool
	bare     bool   // without the furniture
	feature  string // a key of features
}

// callLimit is the deadline of a pair.
const callLimit = 10 * time.Second

func parseLoads(list string) (loads []load, _ error) {
	for name := range strings.SplitSeq(list, ",") {
		number, busyDisk := strings.CutSuffix(name, "+disk")
		number, bare := strings.CutSuffix(number, "+bare")
		number, feature, _ := strings.Cut(number, "+")
		rate, err := strconv.Atoi(number)
		if number != "idle" && (err != nil || rate < 1) || features[feature] == nil {
			return nil, fmt.Errorf("bad load %q: want idle or a positive number, then perhaps +read, +done, +http, +leaders, +jobs or +records, then perhaps +bare, then perhaps +disk", name)
		}
		loads = append(loads, load{name, rate, busyDisk, bare, feature})
	}
	return loads, nil
}

// order is one instance's share of a load.
type order struct {
	Rate     float64
	Duration time.Duration
	Feature  string
	Bare     bool
}

// outcome answers an order.
type outcome struct {
	Took                 []time.Duration
	Failed               int
	Allocations, Entries uint64
	Goroutines           int
}

// pairFunc acquires and releases a lock.
type pairFunc func(ctx context.Context, name string) error

func (o order) offer(pair pairFunc) (result outcome) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	call := func() {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		begun := time.Now()
		err := pair(ctx, "orders/"+strconv.FormatUint(rand.Uint64(), 36))
		took := time.Since(begun)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			result.Failed++
		} else {
			result.Took = append(result.Took, took)
		}
	}
	end, allocated := time.Now().Add(o.Duration), allocations()
	for next := time.Now(); o.Rate > 0 && next.Before(end); {
		time.Sleep(time.Until(next))
		calls.Go(call)
		next = next.Add(time.Duration(rand.ExpFloat64() / o.Rate * float64(time.Second)))
	}
	time.Sleep(time.Until(end))
	calls.Wait()
	result.Allocations, result.Goroutines = allocations()-allocated, runtime.NumGoroutine()
	return result
}

func allocations() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Mallocs
}

// occupyDisk writes and syncs one file again and again, as a backup or an image pull would, until stop is called.
func occupyDisk(dir string) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = writeAndSync(filepath.Join(dir, "backup"))
		}
		ended <- err
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

func writeAndSync(path string) error {
	const blocks = 256
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	block := make([]byte, 1<<20)
	for i := 0; i < blocks && err == nil; i++ {
		_, err = file.Write(block)
	}
	return errors.Join(err, file.Sync(), file.Close())
}
