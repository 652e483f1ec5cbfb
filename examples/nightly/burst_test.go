package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A report is missed only if none can begin for a whole period. The period is longer than
// in README.md, so that a busy machine alone does not cause that.
func TestLongBurstCostsNoReport(t *testing.T) {
	testsize.LongOnly(t)
	s := newService(t, 5*time.Second)
	s.await(1, 0)
	before := len(s.reports())
	granted, failed := s.burst(8000, 500*time.Millisecond, 2*s.period+time.Second)
	t.Logf("the burst got %d locks, and %d calls failed", granted, failed)
	if granted == 0 {
		t.Error("the burst got no lock")
	}
	s.await(1, 0)
	dues := s.dues()[before-1:]
	for i, due := range dues[1:] {
		if want := dues[i].Add(s.period); !due.Equal(want) {
			t.Errorf("the report for %v is missing: %q", want, s.reports())
		}
	}
}

// burst lets remote callers take and release new locks, each at most five times a second.
func (s *service) burst(callers int, deadline, length time.Duration) (granted, failed int64) {
	keys, err := secret.Parse(s.secret)
	if err != nil {
		s.Fatal(err)
	}
	locks, err := client.Dial(client.Config{Endpoints: strings.Split(s.members, ","), TLS: keys.TLS()})
	if err != nil {
		s.Fatal(err)
	}
	defer locks.Close()
	var grants, failures atomic.Int64
	var all sync.WaitGroup
	end := time.Now().Add(length)
	for caller := range callers {
		all.Go(func() {
			pace := time.NewTicker(200 * time.Millisecond)
			defer pace.Stop()
			for i := 0; time.Now().Before(end); i++ {
				if takeAndRelease(s.Context(), locks, fmt.Sprint("burst/", caller, "/", i), deadline) {
					grants.Add(1)
				} else {
					failures.Add(1)
				}
				<-pace.C
			}
		})
	}
	all.Wait()
	return grants.Load(), failures.Load()
}

func takeAndRelease(ctx context.Context, locks client.Client, lock string, deadline time.Duration) (granted bool) {
	limited, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	held, err := client.Hold(limited, locks, lock)
	if err != nil {
		return false
	}
	_ = held.Release(ctx) // nobody needs this lock again
	return true
}

// dues returns the due times of the reports.
func (s *service) dues() (dues []time.Time) {
	for _, report := range s.reports() {
		due, err := time.Parse(time.RFC3339, strings.TrimPrefix(report, "report for "))
		if err != nil {
			s.Fatal(err)
		}
		dues = append(dues, due)
	}
	return dues
}
