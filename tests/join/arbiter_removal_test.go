package join

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// forcedRelease prepares the release of a record of Once.
func (s *site) forcedRelease(name string) *client.ReleaseRequest {
	record, err := s.remote.GetLockInfo(s.t.Context(), &client.GetLockInfoRequest{LockID: name + ":done"})
	check(s.t, err)
	return &client.ReleaseRequest{LockID: record.LockID, ClientID: record.OwnerID, Version: record.Version, Force: true}
}

func TestRemovalOutlivesACrashAtThatMoment(t *testing.T) {
	mostlyIdle(t)
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.runsOnce("once", time.Hour)
		s.Arbiter().Delay(200 * time.Millisecond)
		_, err := s.remote.Release(t.Context(), s.forcedRelease("once"))
		check(t, err)
		if s.replaceAll(s.Kill); !s.runsOnce("once", time.Hour) {
			t.Error("the work is skipped")
		}
	})
}

// A retry finds the lock free, also at another leader.
func TestRemovalIsNotReportedDuringAnOutage(t *testing.T) {
	mostlyIdle(t)
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.runsOnce("once", time.Hour)
		release, leader := s.forcedRelease("once"), s.Settle()[0]
		s.Arbiter().Down()
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
			defer cancel()
			if _, err := s.remote.Release(ctx, release); !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("the release has %v", err)
			}
			if leader != nil {
				s.Kill(leader)
				leader = nil
			}
		}
		s.Arbiter().Heal()
		if time.Sleep(10 * time.Second); !s.runsOnce("once", time.Hour) {
			t.Error("the work is skipped")
		}
	})
}

// takeOverWithStaleLog cuts a voter off, calls meanwhile at the leader, and kills all but that voter.
func (s *site) takeOverWithStaleLog(meanwhile func(client.Client)) {
	s.t.Helper()
	voters := s.Settle()
	time.Sleep(time.Second)
	s.Partition(voters[2])
	meanwhile(voters[0].Client())
	s.Kill(voters[:2]...)
	if s.servesWithin(healTime); !s.record().Began.FromLog {
		s.t.Fatalf("%+v", s.record().Began)
	}
}

func TestTakeoverRemovesRecordsFromAStaleLog(t *testing.T) {
	mostlyIdle(t)
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.runAll(100)
		for _, job := range []string{"deleted", "paused"} {
			s.registerJob(job)
			check(t, schedule.Pause(t.Context(), s.remote, job))
		}
		release := s.forcedRelease("invoice/7")
		s.takeOverWithStaleLog(func(c client.Client) {
			check(t, schedule.Delete(t.Context(), c, "deleted"))
			_, err := c.Release(t.Context(), release)
			check(t, err)
		})
		if job := s.storedJob("deleted"); len(job.Records)+len(job.Controls) > 0 {
			t.Errorf("the deleted job is back: %+v", job)
		}
		if runs := s.runAll(100); runs != 1 || !s.storedJob("paused").IsPaused() {
			t.Errorf("%d pieces of work have run, or the other job is not paused", runs)
		}
	})
}

// The voter that tells it of its removal has no quorum any more, so it keeps its log.
func TestTakeoverRemovesRecordsFromTheLogOfARemovedVoter(t *testing.T) {
	mostlyIdle(t)
	for _, restarts := range []bool{false, true} {
		withoutJoin(t, 4, func(t *testing.T, s *site) {
			for _, job := range []string{"deleted", "kept"} {
				s.registerJob(job)
			}
			s.runsOnce("once", time.Hour)
			release, voters := s.forcedRelease("once"), s.Settle()
			leader, witness, removed := voters[0], voters[1], voters[2]
			s.Partition(removed)
			time.Sleep(20 * time.Second)
			_, err := leader.Client().Release(t.Context(), release)
			check(t, errors.Join(err, schedule.Delete(t.Context(), leader.Client(), "deleted")))
			s.Kill(slices.DeleteFunc(s.Instances(), func(i *testcluster.Instance) bool { return i == witness || i == removed })...)
			s.Heal()
			if time.Sleep(10 * time.Second); removed.Role() != "client" {
				t.Fatal("it has not heard of its removal")
			}
			if s.Kill(witness); restarts {
				s.Kill(removed)
				removed = s.Restart(removed)
			}
			s.remote = removed.Client()
			if s.servesWithin(healTime + 2*arbiterGrace); !s.record().Began.FromLog { // it has become an outsider
				t.Fatalf("%+v", s.record().Began)
			}
			deleted, kept, runs := len(s.storedJob("deleted").Records), len(s.storedJob("kept").Records), s.runsOnce("once", time.Hour)
			if deleted > 0 || kept == 0 || !runs {
				t.Errorf("with a restart (%v), the deleted job has %d records, the other %d, and the released work runs: %v", restarts, deleted, kept, runs)
			}
		})
	}
}

// The record is written and released while the arbiter is down.
func TestTakeoverRemovesARecordThatTheArbiterNeverHad(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		s.Arbiter().Down()
		time.Sleep(arbiterGrace / 6)
		time.AfterFunc(5*time.Second, s.Arbiter().Heal)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		record := &client.AcquireRequest{LockID: "once:done", ClientID: "web", TTL: time.Hour, Metadata: map[string]string{input.UntilKey: "2100-01-01T00:00:00Z"}}
		if _, err := s.remote.Acquire(ctx, record); err == nil {
			t.Fatal("the record is reported as stored")
		}
		release := s.forcedRelease("once")
		s.takeOverWithStaleLog(func(c client.Client) {
			_, err := c.Release(t.Context(), release)
			check(t, err)
		})
		if !s.runsOnce("once", time.Hour) {
			t.Error("the work is skipped")
		}
	})
}

// The log is the only place that has the record, and the arbiter's rows are older than that.
func TestTakeoverKeepsTheRecordsThatADatabaseHasLost(t *testing.T) {
	mostlyIdle(t)
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.runsOnce("earlier", time.Hour)
		time.Sleep(time.Second)
		failOver := s.Arbiter().Backup()
		s.runsOnce("once", time.Hour)
		time.Sleep(time.Second)
		s.Kill(s.Settle()[:2]...)
		failOver()
		// If the survivor's own renewal is among the lost writes, its wait begins anew when its mandate ends.
		if s.servesWithin(arbiterGrace + healTime); s.runsOnce("once", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

// Once releases such a record before it runs the work again.
func TestOutdatedRecordIsReleasedDuringAnOutage(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		until := map[string]string{input.UntilKey: time.Now().Format(time.RFC3339)}
		_, err := s.remote.Acquire(t.Context(), &client.AcquireRequest{LockID: "once:done", ClientID: "web", TTL: time.Hour, Metadata: until})
		check(t, err)
		s.Arbiter().Down()
		_, err = s.remote.Release(t.Context(), s.forcedRelease("once"))
		check(t, err)
	})
}
