package join

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/schedule"
)

type workStore interface {
	LoadWork(context.Context) ([]byte, error)
	WorkVersion(context.Context) (string, error)
	SwapWork(context.Context, string, []byte) (string, error)
}

func (s *site) workRow() (data []byte, version string) {
	s.t.Helper()
	store := s.Arbiter().Store().(workStore)
	data, err := store.LoadWork(s.t.Context())
	check(s.t, err)
	version, err = store.WorkVersion(s.t.Context())
	check(s.t, err)
	return data, version
}

func (s *site) replaceWorkRow(data []byte) {
	s.t.Helper()
	_, version := s.workRow()
	_, err := s.Arbiter().Store().(workStore).SwapWork(s.t.Context(), version, data)
	check(s.t, err)
}

// runsOnce reports whether the work has run, and waits until the record refers to a row that has it.
func (s *site) runsOnce(name string, remember time.Duration) bool {
	s.t.Helper()
	ran, err := client.Once(s.t.Context(), s.remote, name, remember, func(context.Context, int64) error { return nil })
	check(s.t, err)
	s.awaitRenewals()
	return ran
}

func (s *site) awaitRenewals() { time.Sleep(3 * mandate.RenewalInterval(arbiterGrace)) }

func (s *site) replaceAllByForce() {
	s.Kill(s.Instances()...)
	s.Start("")
	s.servesWithin(healTime)
}

func TestIdleRenewalsDoNotRepeatFinishedWork(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		ctx, cancel := context.WithCancel(t.Context())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		defer cancel()
		for n := range 30 {
			jobs.Go(func() { // until ctx ends
				_ = schedule.Run(ctx, s.remote, fmt.Sprint("job-", n), "1 0 * * *", func(context.Context, time.Time, int64) error { return nil })
			})
		}
		time.Sleep(time.Minute) // the bubble's clock begins at midnight
		s.runsOnce("once", 24*time.Hour)
		row, before := s.workRow()
		time.Sleep(2 * time.Minute)
		record, _, err := s.Arbiter().Store().Load(t.Context())
		if _, after := s.workRow(); err != nil || after != before || len(record) > 1<<10 || len(row) < 1<<10 {
			t.Errorf("a record of %d bytes; a row of %d bytes goes from version %s to %s; %v", len(record), len(row), before, after, err)
		}
	})
}

func TestLeaderRepairsTheRowOfFinishedWork(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runsOnce("first", time.Hour)
		earlier, _ := s.workRow()
		s.runsOnce("second", time.Hour)
		s.replaceWorkRow(earlier)
		s.awaitRenewals()
		s.replaceAllByForce()
		if s.runsOnce("first", time.Hour) || s.runsOnce("second", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

// An older build keeps neither the key that refers to the row nor the row.
func TestTakeoverFindsTheRowAfterAnOlderBuildHasRenewed(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runsOnce("once", time.Hour)
		s.Kill(s.Instances()...)
		s.rewrite(func(r *mandate.Record) {
			if r.Work.Apart == nil {
				t.Error("the record does not refer to the row")
			}
			r.Work.Apart = nil
		}, nil)
		s.replaceAllByForce()
		if s.runsOnce("once", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

func TestTakeoverIgnoresTheRowOfAnotherRecord(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runsOnce("once", time.Hour)
		s.Kill(s.Instances()...)
		s.rewrite(func(r *mandate.Record) { r.ID++ }, nil)
		s.replaceAllByForce()
		if work := s.record().Work; work.Apart != nil || work.Records != nil {
			t.Errorf("another record's work counts as finished: %+v", work)
		}
	})
}

func TestTakeoverCountsTheTimeSinceTheRowWasWritten(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		const remember = 8 * time.Minute
		s.runsOnce("once", remember)
		time.Sleep(remember / 2)
		s.replaceAllByForce()
		s.awaitRenewals()
		data, _ := s.workRow() // the new leader has written it
		row, err := workcopy.OpenRow(data, nil)
		if check(t, err); len(row.Work.Records) != 1 || (row.Work.Records[0].Left-remember/2).Abs() > 15*time.Second {
			t.Errorf("after half of its TTL, the copy is %+v", row.Work)
		}
	})
}

// Such a build may start next, or take over at any time.
func TestRecordHasTheWorkForBuildsThatDoNotReadTheRow(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		wantInRecord := func(when string, want int) {
			t.Helper()
			if records, err := s.record().Work.Beyond(0, 0); err != nil || len(records) != want {
				t.Errorf("%s, the record has %d records of work, want %d; %v", when, len(records), want, err)
			}
		}
		s.runsOnce("once", time.Hour)
		wantInRecord("in a current cluster", 0)
		s.Stop(s.Instances()...)
		wantInRecord("after a graceful stop", 1)
		s.Start("")
		s.servesWithin(healTime)
		s.UseArbiter(false)
		s.Start("")
		s.awaitRenewals()
		wantInRecord("beside an instance that reports no format", 1)
	})
}
