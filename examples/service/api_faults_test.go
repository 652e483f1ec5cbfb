package main

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func TestConfirmedBillsAreStored(t *testing.T) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		var guard fence.Guard
		var stored, confirmed atomic.Int32
		bill := func(ctx context.Context, customer string, token int64) error {
			if err := testcluster.Step(ctx); err != nil {
				return err
			}
			return guard.Do(ctx, customer, token, func() error { stored.Add(1); return nil })
		}
		post := func(p *testcluster.Process) {
			answer, err := s.HTTPClient().Post("http://"+p.Addr()+"/bills/ada", "", nil)
			if err != nil {
				return
			}
			defer answer.Body.Close()
			if answer.StatusCode == http.StatusOK && confirmed.Add(1) > stored.Load() {
				t.Error("a bill is confirmed, but not stored")
			}
		}
		s.Go(func(ctx context.Context) {
			var requests sync.WaitGroup
			for ctx.Err() == nil {
				for _, p := range s.Processes() {
					requests.Go(func() { post(p) })
				}
				time.Sleep(5 * time.Second)
			}
			requests.Wait()
		})
		s.OnRecovered(func() {
			before := confirmed.Load()
			time.Sleep(10 * time.Second)
			if confirmed.Load() == before {
				t.Error("nobody is billed after the faults")
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			server := &http.Server{Handler: apiHandler(p.Client(), bill)}
			go server.Serve(p.Listener())
			<-ctx.Done()
			return server.Shutdown(context.WithoutCancel(ctx))
		})
	}, testcluster.WithSeeds(1, 3))
}
