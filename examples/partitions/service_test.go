package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

const fewPartitions = 6

func serveProcess(ctx context.Context, p *testcluster.Process) error {
	transport := p.HTTPClient().Transport.(interface{ Clone() *http.Transport }).Clone()
	defer transport.CloseIdleConnections()
	s := newService(p.Client(), p.Name(), p.Addr(), transport)
	s.partitions = s.partitions[:fewPartitions]
	s.load = func(ctx context.Context, _ string, _ int64) error {
		time.Sleep(500 * time.Millisecond)
		return testcluster.Step(ctx)
	}
	return s.serve(ctx, p.Listener())
}

// post fails unless the owner has got the whole body.
func post(c *http.Client, address string, partition int) error {
	limited := http.Client{Transport: c.Transport, Timeout: time.Minute}
	res, err := limited.Post(fmt.Sprint("http://", address, "/partitions/", partition), "text/plain", bytes.NewReader(make([]byte, 5000)))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && !strings.Contains(string(text), "got 5000 bytes") {
		return fmt.Errorf("%s: %s", res.Status, text)
	}
	return err
}

// sendEvery calls send at a fixed rate, however long the calls take, and returns their number.
func sendEvery(ctx context.Context, interval time.Duration, send func(n int)) (sent int) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for begun, tick := time.Now(), time.Tick(interval); ctx.Err() == nil; <-tick {
		for due := int(time.Since(begun) / interval); sent <= due; sent++ { // a busy machine drops ticks
			n := sent
			calls.Go(func() { send(n) })
		}
	}
	return sent
}

func explore(t *testing.T, mayFail bool, opts ...testcluster.ExploreOption) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		var recovered atomic.Bool
		s.Go(func(ctx context.Context) {
			sendEvery(ctx, 200*time.Millisecond, func(n int) {
				all, strict := s.Processes(), !mayFail || recovered.Load()
				if len(all) == 0 {
					return
				}
				if err := post(s.HTTPClient(), all[n/fewPartitions%len(all)].Addr(), n%fewPartitions); err != nil && strict {
					t.Error(err)
				}
			})
		})
		s.OnRecovered(func() {
			recovered.Store(true)
			time.Sleep(10 * time.Second) // the last rebalance would end a stream
			var streams sync.WaitGroup
			for _, p := range s.Processes() {
				streams.Go(func() { checkStream(t, s.HTTPClient(), p.Addr()) })
			}
			streams.Wait()
		})
		s.Run(3, serveProcess)
	}, append(opts, testcluster.WithSeeds(1, testsize.Pick(1, 5)), testcluster.WithDuration(time.Minute))...)
}

// checkStream expects events for longer than any limit of the router.
func checkStream(t *testing.T, c *http.Client, address string) {
	res, err := c.Get("http://" + address + "/partitions/0/events")
	if err != nil {
		t.Error(err)
		return
	}
	defer res.Body.Close()
	for lines, begun := bufio.NewScanner(res.Body), time.Now(); time.Since(begun) <= answerLimit; {
		if !lines.Scan() {
			t.Errorf("the stream has ended after %v: %v", time.Since(begun), lines.Err())
			return
		}
	}
}

func TestRolloutFailsNoRequest(t *testing.T) {
	testsize.FullOnly(t)
	explore(t, false, testcluster.WithFaults(testcluster.FaultRollingRestart))
}

func TestServiceRecoversFromFaults(t *testing.T) {
	testsize.FullOnly(t)
	explore(t, true)
}
