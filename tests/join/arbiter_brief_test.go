package join

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// How the time between the runs of a program counts against the locks that it has left.

// repairWatch is for how long a start without proof watches a closed record.
const repairWatch = arbiterGrace / 6

// cron runs a program with one instance at a time. Its arbiter vouches for a closed record, so no start needs to wait.
type cron struct {
	*site
	hooks clusterhooks.DeploymentHooks
	last  *testcluster.Instance
}

func newCron(t *testing.T, settings ...func(clusterhooks.DeploymentHooks)) *cron {
	c := &cron{site: newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})}
	c.hooks = clusterhooks.OfDeployment(c.Deployment)
	c.hooks.ProveClosedRecords()
	for _, set := range settings {
		set(c.hooks)
	}
	c.begin(c.Start(""))
	return c
}

func (c *cron) begin(i *testcluster.Instance) (took time.Duration) {
	begun := time.Now()
	c.getsReady(i)
	c.last = i
	return time.Since(begun)
}

func (c *cron) elsewhere() *testcluster.Instance { return c.Start("") }
func (c *cron) inPlace() *testcluster.Instance   { return c.Restart(c.last) }
func (c *cron) rebooted() *testcluster.Instance  { return c.RestartEmpty(c.last) }

// tryLock takes the lock without waiting, and never releases it.
func tryLock(t *testing.T, i *testcluster.Instance, ttl time.Duration) (acquired bool) {
	t.Helper()
	id := client.NewClientID("")
	_, err := i.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "import", ClientID: id, RequestID: id, TTL: ttl})
	if !errors.Is(err, client.ErrLockHeld) {
		check(t, err)
	}
	return err == nil
}

// runsUntilFree leaves the lock held, and counts the runs until one gets it. The history check sees to it that that is not too early.
func (c *cron) runsUntilFree(life, gap time.Duration, start func(*cron) *testcluster.Instance) (runs int) {
	tryLock(c.t, c.last, usualTTL)
	for runs = 1; runs < 20; runs++ {
		time.Sleep(life)
		c.Stop(c.last)
		time.Sleep(gap)
		if c.begin(start(c)); tryLock(c.t, c.last, usualTTL) {
			break
		}
	}
	return runs
}

func TestLeftLockExpiresOverBriefRuns(t *testing.T) {
	type hooks = clusterhooks.DeploymentHooks
	const watches = int(usualTTL / repairWatch)
	for name, want := range map[string]struct {
		setting   func(hooks)
		start     func(*cron) *testcluster.Instance
		life, gap time.Duration
		runs      int
	}{
		"in place":                 {func(hooks) {}, (*cron).inPlace, 0, 8 * time.Second, 4},
		"in other pods of a node":  {hooks.ShareBoot, (*cron).elsewhere, 0, 8 * time.Second, 4},
		"without a gap":            {hooks.ShareBoot, (*cron).elsewhere, 4 * time.Second, 0, 8},
		"elsewhere":                {func(hooks) {}, (*cron).elsewhere, 0, time.Hour, watches},
		"rebooted, at one address": {hooks.KeepAddresses, (*cron).rebooted, 0, time.Hour, watches + 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if runs := newCron(t, want.setting).runsUntilFree(want.life, want.gap, want.start); runs != want.runs {
					t.Errorf("run %d gets the lock, want %d", runs, want.runs)
				}
			})
		})
	}
}

func TestStartAfterALongLifeIsQuickAndBriefRunsMakeUpForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCron(t)
		time.Sleep(2 * repairWatch)
		tryLock(t, c.last, usualTTL)
		for run, want := range []time.Duration{0, 2 * repairWatch, repairWatch} {
			c.Stop(c.last)
			if took := c.begin(c.elsewhere()); took < want || took > want+time.Second {
				t.Errorf("start %d takes %v, want %v", run, took, want)
			}
		}
	})
}

func TestStartAfterABriefRunIsQuickWithoutLocksOrOnTheSameBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCron(t)
		c.Stop(c.last)
		withoutLocks := c.begin(c.elsewhere())
		tryLock(t, c.last, usualTTL)
		c.Stop(c.last)
		if inPlace := c.begin(c.inPlace()); max(withoutLocks, inPlace) > time.Second {
			t.Errorf("the starts take %v and %v", withoutLocks, inPlace)
		}
	})
}

func TestRemoteHolderOutlivesAStopThatCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCron(t)
		held := c.hold(c.Dial(), "import", usualTTL)
		for range 2 {
			time.Sleep(time.Minute + 9*time.Second)
			c.Stop(c.last)
			time.Sleep(15 * time.Second)
			if c.begin(c.inPlace()); tryLock(t, c.last, usualTTL) {
				t.Fatal("the lock has a second holder")
			}
		}
		c.keeps(held)
	})
}

func TestStopCountsOnceAndByNoWallClock(t *testing.T) {
	for name, change := range map[string]func(*mandate.Stop){
		"as it is":                       func(*mandate.Stop) {},
		"the wall clock was set forward": func(s *mandate.Stop) { s.At.Wall -= time.Hour.Microseconds() },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCron(t, clusterhooks.DeploymentHooks.ShareBoot)
			tryLock(t, c.last, usualTTL)
			end := time.Now().Add(usualTTL)
			c.Stop(c.last)
			c.rewrite(func(r *mandate.Record) { change(&r.Closed.Stop) }, nil) // that ends the proof, so the start also watches
			time.Sleep(10 * time.Second)
			c.begin(c.elsewhere())
			if c.awaitLock(c.last.Client(), "import", time.Minute); time.Now().Before(end) || time.Since(end) > time.Second {
				t.Errorf("%s: the lock is free %v after its end", name, time.Since(end))
			}
		})
	}
}

// Without an arbiter, the only voter resumes its log, as it does with DataDir.
func TestOnlyVoterCountsAGracefulStopOnce(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		t.Run(fmt.Sprint("crashes: ", crashes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &site{Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{}), t: t}
				i := s.Start("")
				check(t, s.InitExpect(0, 1))
				s.Settle()
				tryLock(t, i, time.Minute)
				end := time.Now().Add(time.Minute)
				s.Stop(i)
				time.Sleep(20 * time.Second)
				i = s.Restart(i)
				if s.getsReady(i); crashes { // the note of the stop is still on its disk
					s.Kill(i)
					i = s.Restart(i)
				}
				if s.awaitLock(i.Client(), "import", 2*time.Minute); time.Now().Before(end) || time.Since(end) > 5*time.Second {
					t.Errorf("the lock is free %v after its end", time.Since(end))
				}
			})
		})
	}
}
