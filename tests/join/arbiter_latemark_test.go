package join

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// onMachine runs a test on the only instance of a cluster. It has a file for a late mark.
func onMachine(t *testing.T, test func(*testing.T, *site, *testcluster.Instance)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		clusterhooks.OfDeployment(s.Deployment).UseMarkFiles()
		only := s.Start("")
		s.grantsWithin(15*time.Second, only.Client())
		time.Sleep(10 * time.Second)
		test(t, s, only)
	})
}

// stopAfterTheDatabase returns the instance's disk. The database is back afterwards.
func (s *site) stopAfterTheDatabase(i *testcluster.Instance, outage time.Duration) *clusterhooks.Disk {
	s.t.Helper()
	disk := clusterhooks.OfDeployment(s.Deployment).DiskOf(i.Name())
	s.Arbiter().Down()
	time.Sleep(outage)
	s.stopsInTime(i)
	if s.Arbiter().Heal(); disk.LateMark == nil {
		s.t.Fatal("the instance has left no late mark")
	}
	return disk
}

func (s *site) stopsInTime(i *testcluster.Instance) {
	s.t.Helper()
	begun := time.Now()
	if s.Stop(i); time.Since(begun) > 5*time.Second {
		s.t.Errorf("the stop has taken %v, and Docker kills after 10 s", time.Since(begun))
	}
}

func TestRebootAfterTheDatabaseNeedsNoGracePeriod(t *testing.T) {
	for _, outage := range []time.Duration{0, 15 * time.Second, 2 * arbiterGrace} {
		onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
			send := func(i *testcluster.Instance) bool {
				sent, err := client.Once(t.Context(), i.Client(), "invoice", time.Hour, func(context.Context, int64) error { return nil })
				check(t, err)
				return sent
			}
			send(old)
			s.grantsWithin(time.Second, old.Client()) // a token that the record lacks
			s.stopAfterTheDatabase(old, outage)
			next := s.RestartEmpty(old)
			s.grantsWithin(8*time.Second, next.Client()) // it has another address, so it watches for 6 s
			if s.beganBy(mandate.WasClosed); send(next) {
				t.Error("finished work has run again")
			}
			if clusterhooks.OfDeployment(s.Deployment).DiskOf(next.Name()).LateMark != nil {
				t.Error("the mark is still on the disk")
			}
		})
	}
}

func TestOnlyVoterDoesNotWaitForHeldLocks(t *testing.T) {
	for _, databaseStopsFirst := range []bool{false, true} {
		onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
			held := s.hold(s.Dial(), "held", usualTTL)
			if databaseStopsFirst {
				s.stopAfterTheDatabase(old, 0)
			} else {
				s.stopsInTime(old)
			}
			next := s.RestartEmpty(old)
			s.grantsWithin(8*time.Second, next.Client())
			if err := client.Do(t.Context(), next.Client(), "held", doNothing, client.WithWait(usualTTL)); err == nil || held.Err() != nil {
				t.Errorf("another caller has got %v, and the holder %v", err, held.Err())
			}
		})
	}
}

// A copy of the mark, as in an image of the machine, meets a cluster that has gone on.
func TestLateMarkIsVoidAfterAnyWrite(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
		disk := s.stopAfterTheDatabase(old, 0)
		mark := disk.LateMark
		resumed := s.Restart(old)
		if s.grantsWithin(5*time.Second, resumed.Client()); disk.LateMark != nil {
			t.Error("a voter that resumes its log has kept the mark")
		}
		s.beganBy(mandate.Bootstrap)
		held := s.hold(resumed.Client(), "invoice", usualTTL)
		s.Arbiter().Cut(resumed) // so it cannot repair the record
		s.Pause(resumed)
		disk.LateMark = mark
		twin := s.RestartEmpty(old)
		s.Cut(twin, resumed)
		s.Resume(resumed)
		if s.awaitLock(twin.Client(), "invoice", healTime); held.Err() == nil {
			t.Error("two holders")
		}
		s.beganBy(mandate.Abandoned)
	})
}

// The writes after the mark's are lost, and the voter that has made them is out of reach.
func TestFailoverVoidsALateMark(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
		disk := s.stopAfterTheDatabase(old, 0)
		mark, failOver := disk.LateMark, s.Arbiter().Backup()
		resumed := s.Restart(old)
		s.grantsWithin(5*time.Second, resumed.Client())
		held := s.hold(resumed.Client(), "invoice", usualTTL)
		s.Arbiter().Cut(resumed)
		failOver()
		s.Pause(resumed)
		disk.LateMark = mark
		twin := s.RestartEmpty(old)
		s.Cut(twin, resumed)
		s.Resume(resumed)
		if s.awaitLock(twin.Client(), "invoice", healTime); held.Err() == nil {
			t.Error("two holders")
		}
		s.beganBy(mandate.Abandoned)
	})
}

// Only rows are put back, so the mark fits. The voter that runs gets its time to repair the record.
func TestLateMarkOnRestoredRowsLetsALivingClusterGoFirst(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
		disk := s.stopAfterTheDatabase(old, 0)
		mark, restore := disk.LateMark, clusterhooks.OfDeployment(s.Deployment).SnapshotArbiter()
		resumed := s.Restart(old)
		s.grantsWithin(5*time.Second, resumed.Client())
		held := s.hold(resumed.Client(), "invoice", usualTTL)
		s.Pause(resumed)
		restore()
		disk.LateMark = mark
		twin := s.RestartEmpty(old)
		s.Cut(twin, resumed)
		time.Sleep(time.Second)
		s.Resume(resumed)
		time.Sleep(2 * arbiterGrace)
		if s.beganBy(mandate.Bootstrap); held.Err() != nil {
			t.Errorf("the holder has %v", held.Err())
		}
	})
}

func TestUnreadableLateMarkOnlyCostsTime(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
		disk := s.stopAfterTheDatabase(old, 0)
		disk.LateMark = disk.LateMark[:len(disk.LateMark)/2]
		s.grantsWithin(healTime, s.RestartEmpty(old).Client())
		s.beganBy(mandate.Abandoned)
	})
}

// rebootAfterTheDatabase is a fault of the simulation. The only instance stops after its database. It starts again with
// or without its log. An image of its machine, with the late mark, starts at any time, and cannot reach it.
func (u *unattended) rebootAfterTheDatabase() {
	u.Settle()
	u.end(u.Stop, u.Instances()[1:]...)
	u.Settle()
	old := u.Instances()[0]
	disk := clusterhooks.OfDeployment(u.Deployment).DiskOf(old.Name())
	u.Arbiter().Down()
	time.Sleep(time.Duration(u.dice.Int64N(int64(2 * shortGrace))))
	u.end(u.Stop, old)
	image := *disk
	if u.Arbiter().Heal(); u.dice.IntN(4) == 0 {
		u.Arbiter().Backup()() // the database comes back as another primary
	}
	u.Arbiter().LoseAnswers(u.dice.Float64()/2, u.span())
	first := u.adopt(u.RestartEmpty(old))
	time.Sleep(time.Duration(u.dice.Int64N(int64(shortGrace))))

	u.Pause(first)
	*disk = image
	twin := u.Restart
	if u.dice.IntN(2) == 0 {
		twin = u.RestartEmpty
	}
	copied := u.adopt(twin(old))
	u.Cut(first, copied)
	u.Resume(first)
	time.Sleep(time.Duration(u.dice.Int64N(int64(3 * shortGrace))))
	u.end(u.Kill, copied) // it has the first one's name
	u.Heal()
	u.Arbiter().Heal()
	u.fill()
}

// These are the figures of the operations guide for one replica.
func TestLowerGraceShortensTheWaitAfterACrash(t *testing.T) {
	for grace, want := range map[time.Duration]time.Duration{time.Minute: 100 * time.Second, 30 * time.Second: 65 * time.Second, 10 * time.Second: 45 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := &site{Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true, ArbiterGrace: grace}), t: t}
			old := s.Start("")
			s.grantsWithin(15*time.Second, old.Client())
			s.Kill(old)
			if took := s.grantsWithin(want+3*time.Second, s.Start("").Client()); took < want-5*time.Second {
				t.Errorf("with a grace period of %v, locks return after %v", grace, took)
			}
		})
	}
}

// The restored log lacks a lock that a remote program still holds, so its voter cannot vouch for the cluster's end.
func TestOutdatedLogDoesNotCloseTheRecord(t *testing.T) {
	for _, databaseStopsFirst := range []bool{false, true} {
		onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
			disk := clusterhooks.OfDeployment(s.Deployment).DiskOf(old.Name())
			s.Kill(old)
			image := clusterhooks.Disk{State: disk.State, Log: copyOf(t, disk.Log.Reopen())}
			resumed := s.Restart(old)
			s.Settle()
			held := s.hold(s.Dial(), "invoice", 3*usualTTL)
			time.Sleep(4 * time.Second)
			s.Kill(resumed)

			*disk = image
			outdated := s.Restart(old)
			if time.Sleep(2 * time.Second); databaseStopsFirst {
				s.Arbiter().Down()
			}
			s.Stop(outdated)
			s.Arbiter().Heal()
			if s.awaitLock(s.RestartEmpty(old).Client(), "invoice", 2*healTime); held.Err() == nil {
				t.Errorf("two holders; the database has stopped first: %t", databaseStopsFirst)
			}
		})
	}
}

// The voter wakes without its database, so it does not know that it was replaced.
func TestLateMarkOfAReplacedVoterIsVoid(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
		disk := clusterhooks.OfDeployment(s.Deployment).DiskOf(old.Name())
		s.Arbiter().Cut(old)
		s.Pause(old)
		successor := s.Start("")
		s.Cut(old, successor)
		held := s.awaitLock(successor.Client(), "invoice", 2*healTime)
		s.Resume(old)
		if s.Stop(old); disk.LateMark == nil {
			t.Fatal("the instance has left no late mark")
		}
		s.Arbiter().Heal()
		s.Arbiter().Cut(successor) // so it cannot repair the record
		s.Pause(successor)
		next := s.RestartEmpty(old)
		s.Cut(next, successor)
		s.Resume(successor)
		if s.awaitLock(next.Client(), "invoice", healTime); held.Err() == nil {
			t.Error("two holders")
		}
	})
}

// Each start inherits the wait for the lock, and must pass it on.
func TestHeldLockOutlastsSeveralReboots(t *testing.T) {
	onMachine(t, func(t *testing.T, s *site, only *testcluster.Instance) {
		held := s.hold(only.Client(), "invoice", 2*time.Minute)
		stopsAt := held.Lock().ExpiresAt
		for range 3 {
			s.stopAfterTheDatabase(only, 0)
			only = s.RestartEmpty(only)
			s.grantsWithin(8*time.Second, only.Client())
		}
		if s.awaitLock(only.Client(), "invoice", 3*time.Minute); time.Now().Before(stopsAt) {
			t.Errorf("the lock is granted %v before its end", time.Until(stopsAt))
		}
	})
}

// A service that fails at its start, as with a wrong cron expression, stops in the middle of its takeover.
func TestStopDuringATakeoverCostsNoGracePeriod(t *testing.T) {
	const statement = 200 * time.Millisecond
	for _, ephemeral := range []bool{true, false} {
		for _, afterTheClaim := range []time.Duration{0, statement, 3 * statement} {
			onMachine(t, func(t *testing.T, s *site, old *testcluster.Instance) {
				s.Stop(old)
				s.Arbiter().Delay(statement)
				failing := map[bool]func(string) *testcluster.Instance{true: s.StartEphemeral, false: s.Start}[ephemeral]("")
				for s.record().Began.Reason != mandate.WasClosed {
					time.Sleep(statement / 4)
				}
				time.Sleep(afterTheClaim)
				s.stopsInTime(failing)
				s.Arbiter().Heal()
				s.grantsWithin(8*time.Second, s.Start("").Client())
				s.beganBy(mandate.WasClosed)
			})
		}
	}
}
