package overview_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/schedule"
)

func (s scene) runJob(name, expression string, work func() error) {
	s.repeat(1, time.Hour, func(ctx context.Context, locks client.Client) {
		_ = schedule.Run(ctx, locks, name, expression, func(context.Context, time.Time, int64) error { return work() }) // it ends with the test
	})
}

func TestJobThatKeepsFailingIsAFindingUntilItSucceeds(t *testing.T) {
	inScene(t, func(s scene) {
		var isFixed atomic.Bool
		for i := range 5 {
			s.runJob(fmt.Sprintf(`say "%d"`, i), "@every 10s", func() error {
				if isFixed.Load() {
					return nil
				}
				return errors.New("no disk" + strings.Repeat("é", 300))
			})
		}
		time.Sleep(time.Minute)
		v := s.read("another name")
		if !finds(v, `" has failed `) || !finds(v, `The job "say "`) || !finds(v, "last error: no disk") || !finds(v, "é…") || !finds(v, "2 more jobs") {
			s.Fatal(v.Findings)
		}
		if len(v.Jobs) != 3 || v.Jobs[0].Name != v.Findings[0].Job || !strings.HasSuffix(v.Jobs[0].History[0].Error, "é…") {
			s.Errorf("the jobs are %+v", v.Jobs)
		}
		isFixed.Store(true)
		time.Sleep(time.Minute)
		if v := s.read(""); v.State != overview.OK {
			s.Error(v.Findings)
		}
	})
}

func TestFailureThatARetryRepairsIsNoFinding(t *testing.T) {
	inScene(t, func(s scene) {
		var calls atomic.Int32
		s.runJob("report", "@every 10s", func() error {
			if calls.Add(1)%2 == 1 {
				return errors.New("try again")
			}
			return nil
		})
		for range 45 {
			time.Sleep(time.Second)
			if v := s.read(""); v.State != overview.OK {
				s.Fatal(v.Findings)
			}
		}
		if calls.Load() < 4 {
			s.Errorf("only %d calls", calls.Load())
		}
	})
}

func TestFailedManualRunIsAFinding(t *testing.T) {
	inScene(t, func(s scene) {
		s.runJob("report", "@yearly", func() error { return errors.New("no disk") })
		time.Sleep(time.Second)
		if _, err := schedule.Trigger(s.Context(), s.Client(), "report", time.Now()); err != nil {
			s.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		if v := s.read(""); !finds(v, `A manual run of the job "report" has failed. Its last error: no disk`) {
			s.Error(v.Findings, v.Jobs)
		}
	})
}

func TestManualRunThatAShutdownInterruptsIsANote(t *testing.T) {
	inScene(t, func(s scene) {
		s.repeat(1, time.Hour, func(ctx context.Context, locks client.Client) {
			ctx, sigterm := context.WithCancel(ctx)
			defer sigterm()
			time.AfterFunc(time.Second, func() {
				if _, err := schedule.Trigger(ctx, locks, "report", time.Time{}); err != nil {
					s.Error(err)
				}
			})
			_ = schedule.Run(ctx, locks, "report", "@daily", func(ctx context.Context, _ time.Time, _ int64) error {
				sigterm()
				<-ctx.Done()
				return nil
			})
		})
		time.Sleep(time.Minute)
		if v := s.read(""); v.State != overview.OK || !finds(v, "has interrupted a manual run") {
			s.Error(v.State, v.Findings)
		}
	})
}
