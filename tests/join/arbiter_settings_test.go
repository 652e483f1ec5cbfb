package join

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

type settings struct{ clusterName, secret string }

// startWith starts an instance with other settings, and sends the site's calls to it.
func (s *site) startWith(with settings) *testcluster.Instance {
	clusterhooks.OfDeployment(s.Deployment).UseSettings(with.clusterName, with.secret)
	i := s.Start("")
	s.remote = i.Client()
	return i
}

func onEmptySites(t *testing.T, test func(*testing.T, *site)) {
	for _, hasRows := range []bool{true, false} {
		t.Run(fmt.Sprint("rows=", hasRows), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
				if !hasRows {
					clusterhooks.OfDeployment(s.Deployment).HidePrimary()
				}
				test(t, s)
			})
		})
	}
}

func TestFinishedWorkAndPausesOutliveChangedSettings(t *testing.T) {
	mostlyIdle(t)
	onEmptySites(t, func(t *testing.T, s *site) {
		changes := []settings{{}, {"billing", ""}, {"billing", secret.New()}, {"billing", secret.New()}, {"billing", ""}, {"shop", secret.New()}, {}}
		for n, with := range changes {
			only := s.startWith(with)
			s.servesWithin(healTime)
			if n == 0 {
				s.registerJob("report")
				check(t, schedule.Pause(t.Context(), s.remote, "report"))
			}
			for earlier := range n + 1 {
				if ran := s.runsOnce(fmt.Sprint("invoice/", earlier), 24*time.Hour); ran != (earlier == n) {
					t.Errorf("after change %d, work %d has run: %v", n, earlier, ran)
				}
			}
			if !s.storedJob("report").IsPaused() {
				t.Errorf("change %d has ended the pause", n)
			}
			[]func(...*testcluster.Instance){s.Stop, s.Kill}[n%2](only)
		}
	})
}

// The instance that has the old settings remembers a record from before the new ones.
func TestRollbackOfASettingKeepsTheWorkSinceItsChange(t *testing.T) {
	mostlyIdle(t)
	onEmptySites(t, func(t *testing.T, s *site) {
		old := s.startWith(settings{"", secret.New()})
		s.servesWithin(healTime)
		s.Arbiter().Cut(old)
		changed := s.startWith(settings{"billing", secret.New()})
		s.servesWithin(healTime)
		s.runsOnce("invoice", time.Hour)
		s.Stop(changed)
		s.Arbiter().Heal()
		s.remote = old.Client()
		if s.servesWithin(healTime); s.runsOnce("invoice", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

func TestOutdatedDirectoryWithANewSecretGetsTheFinishedWork(t *testing.T) {
	mostlyIdle(t)
	onEmptySites(t, func(t *testing.T, s *site) {
		before := settings{secret: secret.New()}
		outdated := s.startWith(before)
		s.servesWithin(healTime)
		s.Kill(outdated)
		successor := s.startWith(before)
		s.servesWithin(healTime)
		s.runsOnce("invoice", time.Hour)
		s.Kill(successor)
		clusterhooks.OfDeployment(s.Deployment).UseSettings("", secret.New())
		s.remote = s.Restart(outdated).Client()
		if s.servesWithin(healTime); s.runsOnce("invoice", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

// registerJob writes the first record of a job that is never due in a test.
func (s *site) registerJob(name string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	_ = schedule.Run(ctx, s.remote, name, "0 0 1 6 *", func(context.Context, time.Time, int64) error { return nil }) // until ctx ends
}

// storedJob lists a job's records and controls.
func (s *site) storedJob(name string) (job jobrecord.Job) {
	s.t.Helper()
	listed, err := s.remote.GetLocks(s.t.Context(), &client.GetLocksRequest{Filter: jobrecord.Filter(name)})
	check(s.t, err)
	for _, lock := range listed.Locks {
		check(s.t, job.Add(lock))
	}
	return job
}

func TestInstanceWithAnotherClusterNameShowsItsCountdown(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		old, renamed := s.Instances()[0], s.startWith(settings{clusterName: "billing"})
		time.Sleep(15 * time.Second)
		if health := s.health(renamed); strings.Contains(health, "takes over in") {
			t.Errorf("while the old instance runs: %s", health)
		}
		s.Stop(old)
		time.Sleep(15 * time.Second)
		s.says(s.health(renamed), "the record belongs to another cluster")
		s.says(s.health(renamed), "unless a voter renews it, an instance takes over in")
	})
}
