package join

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// What becomes of the grants that are held when the last instance stops.

const longTTL = 10 * time.Minute

func (s *site) acquire(req client.AcquireRequest) *client.Lock {
	s.t.Helper()
	req.ClientID, req.RequestID, req.TTL = "shop", rand.Text(), longTTL
	got, err := s.remote.Acquire(s.t.Context(), &req)
	check(s.t, err)
	return got.Lock
}

// acquireMany takes locks that nobody renews, as programs do that come from Redis.
func (s *site) acquireMany(n int) []*client.Lock {
	locks := make([]*client.Lock, n)
	var all sync.WaitGroup
	for worker := range min(n, 100) {
		all.Go(func() {
			for i := worker; i < n; i += 100 {
				got, err := s.remote.Acquire(s.t.Context(), &client.AcquireRequest{LockID: fmt.Sprint("order/", i), ClientID: rand.Text(), RequestID: rand.Text(), TTL: longTTL})
				if err != nil {
					s.t.Error(err)
					return
				}
				locks[i] = got.Lock
			}
		})
	}
	if all.Wait(); s.t.Failed() {
		s.t.FailNow()
	}
	return locks
}

func (s *site) renew(l *client.Lock) error {
	_, err := s.remote.Renew(s.t.Context(), &client.RenewRequest{LockID: l.LockID, ClientID: l.OwnerID, Version: l.Version, NewTTL: longTTL})
	return err
}

func (s *site) release(l *client.Lock) {
	s.t.Helper()
	_, err := s.remote.Release(s.t.Context(), &client.ReleaseRequest{LockID: l.LockID, ClientID: l.OwnerID, Version: l.Version})
	check(s.t, err)
}

// holderOf is "" for a free lock.
func (s *site) holderOf(lock string) string {
	s.t.Helper()
	info, err := s.remote.GetLockInfo(s.t.Context(), &client.GetLockInfoRequest{LockID: lock})
	if errors.Is(err, client.ErrLockNotFound) {
		return ""
	}
	check(s.t, err)
	return info.OwnerID
}

// moveElsewhere stops all instances, and expects another one to grant a free lock soon.
func (s *site) moveElsewhere() {
	s.t.Helper()
	s.Stop(s.Instances()...)
	s.Start("")
	s.servesWithin(15 * time.Second)
}

func (s *site) getsReady(i *testcluster.Instance) {
	s.t.Helper()
	select {
	case <-i.Ready():
	case <-time.After(healTime + 2*arbiterGrace):
		s.t.Fatal("the instance does not get ready")
	}
}

func TestGrantsOutliveTheLastInstance(t *testing.T) {
	for _, instances := range testsize.Pick([]int{2}, []int{1, 2, 3, 4}) {
		onBothStores(t, instances, func(t *testing.T, s *site) {
			orders := s.acquireMany(40)
			labelled := s.acquire(client.AcquireRequest{LockID: "report", Metadata: map[string]string{"page": "7 <ü>"}})
			permit := client.AcquireRequest{LockID: "pool", Weight: 2, Limit: 5}
			shares := []*client.Lock{s.acquire(permit), s.acquire(permit)}
			renewed := s.hold(s.remote, "renewed", time.Minute)
			time.Sleep(2 * time.Minute)

			s.moveElsewhere()
			s.moveElsewhere()
			if lost := s.record().Began.Lost(); lost != "" {
				t.Errorf("the takeover says that it has lost %s", lost)
			}
			info, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "report"})
			check(t, err)
			if info.Version != labelled.Version || !maps.Equal(info.Metadata, labelled.Metadata) || !info.AcquiredAt.Equal(labelled.AcquiredAt) {
				t.Errorf("%+v has become %+v", labelled, info)
			}
			if info.ExpiresAt.Before(labelled.ExpiresAt) || info.ExpiresAt.After(labelled.ExpiresAt.Add(90*time.Second)) {
				t.Errorf("its end has moved from %v to %v", labelled.ExpiresAt, info.ExpiresAt)
			}
			permit.ClientID, permit.RequestID = "other", "r"
			if _, err := s.remote.Acquire(t.Context(), &permit); !errors.Is(err, client.ErrLockHeld) {
				t.Errorf("a sixth permit of five: %v", err)
			}
			for _, l := range append(orders, shares...) {
				check(t, s.renew(l))
				s.release(l)
			}
			s.awaitLock(s.remote, "pool", 0)
			if time.Sleep(time.Minute); renewed.Err() != nil {
				t.Errorf("a holder has lost its lock: %v", renewed.Err())
			}
		})
	}
}

func TestTenThousandGrantsOutliveTheLastInstanceInRows(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runAll(200)
		orders := s.acquireMany(10_000)
		s.Arbiter().Delay(100 * time.Millisecond)
		s.moveElsewhere()
		check(t, errors.Join(s.renew(orders[0]), s.renew(orders[9_999])))
		if again := s.runAll(200); again > 0 {
			t.Errorf("%d runs have repeated", again)
		}
		s.release(orders[0])
		s.moveElsewhere()
		if holder := s.holderOf(orders[0].LockID); holder != "" || s.renew(orders[1]) != nil {
			t.Errorf("after another stop, %q has a released lock, and a renewal gets %v", holder, s.renew(orders[1]))
		}
	})
}

func TestGrantsThatAreNotStoredMakeLocksWait(t *testing.T) {
	mostlyIdle(t)
	wantPause := func(t *testing.T, s *site, orders []*client.Lock) {
		s.Arbiter().Heal()
		s.getsReady(s.Start(""))
		s.beganBy(mandate.WasClosed)
		if pause := s.record().Began.Pause; pause < longTTL-time.Minute || s.renew(orders[0]) == nil {
			t.Errorf("the pause is %v, and a renewal gets %v", pause, s.renew(orders[0]))
		}
	}
	t.Run("no room", func(t *testing.T) {
		withSmallStore(t, 1, func(t *testing.T, s *site) {
			s.runAll(300)
			orders := s.acquireMany(2_000)
			s.Stop(s.Instances()...)
			if r := s.record(); r.Work.LeftOut > 0 {
				t.Errorf("%d records of finished work have made way", r.Work.LeftOut)
			}
			wantPause(t, s, orders)
		})
	})
	t.Run("no time", func(t *testing.T) {
		arbitrated(t, 1, func(t *testing.T, s *site) {
			orders := s.acquireMany(8_000)
			s.Arbiter().Delay(2 * time.Second)
			s.Stop(s.Instances()...)
			wantPause(t, s, orders)
		})
	})
	t.Run("an older build has rewritten the mark", func(t *testing.T) {
		arbitrated(t, 1, func(t *testing.T, s *site) {
			orders := s.acquireMany(40)
			s.Stop(s.Instances()...)
			s.rewrite(func(r *mandate.Record) { r.Closed.Grants = nil }, nil)
			wantPause(t, s, orders)
		})
	})
	t.Run("damage", func(t *testing.T) {
		arbitrated(t, 1, func(t *testing.T, s *site) {
			orders := s.acquireMany(40)
			s.Stop(s.Instances()...)
			s.rewrite(func(r *mandate.Record) { r.Closed.Grants.Packed = r.Closed.Grants.Packed[:200] }, nil)
			wantPause(t, s, orders)
		})
	})
}

func TestRestartKeepsTheLogOnlyForGrants(t *testing.T) {
	withSmallStore(t, 1, func(t *testing.T, s *site) {
		old := s.Instances()[0]
		disk := clusterhooks.OfDeployment(s.Deployment).DiskOf(old.Name())
		s.Stop(old)
		if bytes.Contains(disk.State, []byte("closed_as")) {
			t.Error("a stop without grants has kept its log")
		}
		old = s.Restart(old)
		s.servesWithin(15 * time.Second)

		stored := s.acquire(client.AcquireRequest{LockID: "stored"})
		if s.Stop(old); bytes.Contains(disk.State, []byte("closed_as")) {
			t.Error("a stop has kept its log, although the arbiter has the grants")
		}
		old = s.Restart(old)
		s.servesWithin(15 * time.Second)
		check(t, s.renew(stored))

		orders := s.acquireMany(2_000) // more than the record takes
		s.Stop(old)
		s.Restart(old)
		s.servesWithin(15 * time.Second)
		check(t, s.renew(orders[0]))
	})
}

// The first instance has kept its log. Since then, another one has taken the cluster over.
func TestKeptLogWaitsForARepairLikeAnyNewcomer(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
			first := s.Start("")
			s.remote = s.Dial()
			s.Settle()
			order := s.acquire(client.AcquireRequest{LockID: "order"})
			s.Stop(first)
			damage := clusterhooks.OfDeployment(s.Deployment).SnapshotArbiter()
			if isDeleted {
				damage = s.Arbiter().Delete
			}
			running := s.Start("")
			s.servesWithin(15 * time.Second)
			s.release(order)
			held := s.hold(running.Client(), "invoices", usualTTL)
			time.Sleep(5 * time.Second)
			damage()
			if err := client.Do(t.Context(), s.Restart(first).Client(), "invoices", doNothing, client.WithWait(20*time.Second)); err == nil || held.Err() != nil {
				t.Errorf("deleted: %v; the restarted instance has got %v, and the holder %v", isDeleted, err, held.Err())
			}
		})
	}
}

func TestGrantsThatAreGivenUpDoNotCostTheMark(t *testing.T) {
	mostlyIdle(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		s.Start("")
		s.remote = s.Dial()
		s.Settle()
		s.acquireMany(8_000)
		s.Arbiter().Delay(2 * time.Second)
		stopped := s.BeginStop(s.Instances()...)
		time.Sleep(4 * time.Second)
		s.rewrite(func(*mandate.Record) {}, nil) // so the mark meets a conflict
		if stopped(); s.record().Closed.Node == 0 {
			t.Error("the record is not closed")
		}
	})
}

func TestGrantThatHasEndedNeverComesBack(t *testing.T) {
	mostlyIdle(t)
	crashAndFailOver := func(s *site, failOver func()) {
		s.Kill(s.Instances()...)
		failOver()
	}
	events := map[string]func(s *site, failOver func()){
		"stop":                          func(s *site, _ func()) { s.Stop(s.Instances()...) },
		"crash":                         func(s *site, _ func()) { s.Kill(s.Instances()...) },
		"failover to the closed record": crashAndFailOver, "failover to the record before that": crashAndFailOver,
	}
	for name, event := range events {
		for _, withOldLog := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", with the old log: ", withOldLog), func(t *testing.T) {
				arbitrated(t, 1, func(t *testing.T, s *site) {
					first, orders := s.Instances()[0], s.acquireMany(40)
					failOver := s.Arbiter().Backup()
					if s.Stop(first); name != "failover to the record before that" {
						failOver = s.Arbiter().Backup()
					}
					s.Start("")
					s.servesWithin(15 * time.Second)
					ended, held := orders[0], orders[1]
					s.release(ended)

					event(s, failOver)
					if withOldLog {
						s.getsReady(s.Restart(first))
					} else {
						s.getsReady(s.Start(""))
					}
					s.remote = s.Instances()[0].Client()
					if holder := s.holderOf(ended.LockID); holder == ended.OwnerID {
						t.Error("the grant is back")
					}
					if err := client.Do(t.Context(), s.remote, held.LockID, doNothing, client.WithWait(time.Minute)); err == nil {
						t.Error("a lock that is still held has a second holder")
					}
				})
			})
		}
	}
}

func TestLateMarkHasTheGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		clusterhooks.OfDeployment(s.Deployment).UseMarkFiles()
		old := s.Start("")
		s.remote = s.Dial()
		s.Settle()
		orders := s.acquireMany(40)
		s.Arbiter().Down()
		s.Stop(old)
		s.Arbiter().Heal()
		s.RestartEmpty(old)
		s.servesWithin(15 * time.Second)
		check(t, s.renew(orders[0]))
	})
}

func TestClosingWriteIsRepeatedAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true}) // so the voter waits for no successor
		s.Start("")
		s.remote = s.Dial()
		s.Settle()
		orders := s.acquireMany(40)
		s.Arbiter().LoseAnswers(1, 1000*time.Hour) // such a write comes too late to matter
		time.AfterFunc(2*time.Second, s.Arbiter().Heal)
		s.moveElsewhere()
		check(t, s.renew(orders[0]))
	})
}

func TestReplacementOfAllOnASlowArbiterKeepsTheQuorumAndTheLocks(t *testing.T) {
	for _, request := range testsize.Raced([]time.Duration{1200}, []time.Duration{600, 1200, 1600, 2000}) {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
			start(s.Deployment, 3)
			s.remote = s.Dial()
			old := s.Settle()
			order := s.acquire(client.AcquireRequest{LockID: "order"})
			s.Arbiter().Delay(request * time.Millisecond)
			stopped := s.BeginStop(old...)
			start(s.Deployment, 3)
			stopped()
			s.servesWithin(arbiterGrace)
			s.release(order)
		})
	}
}

// The arbiter gets slow when the handover has begun, so that LeaveTimeout ends while there are two voters.
func TestVoterOutstaysLeaveTimeoutRatherThanTakeTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		start(s.Deployment, 2)
		old := s.Settle()
		time.Sleep(5 * time.Second)
		s.Arbiter().LoseAnswers(1, 1000*time.Hour)
		time.AfterFunc(22*time.Second, s.Arbiter().Heal)
		s.Stop(old[1])
		if voters := old[0].Metrics(t.Context()).Raft.Voters; voters != 1 {
			t.Errorf("it has left %d voters behind", voters)
		}
	})
}

func TestLastVoterBeginsNoHandoverForWhichItLacksTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true})
		old := s.Start("")
		s.Settle()
		s.Arbiter().Delay(1800 * time.Millisecond)
		time.Sleep(10 * time.Second)
		begun, stopped := time.Now(), s.BeginStop(old)
		next := s.Start("")
		if stopped(); time.Since(begun) > 20*time.Second {
			t.Errorf("the stop has taken %v", time.Since(begun))
		}
		s.grantsWithin(arbiterGrace, next.Client())
		s.beganBy(mandate.WasClosed)
	})
}

func TestOnlyAVouchedMarkSparesTheWait(t *testing.T) {
	for _, isPutBack := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
			hooks := clusterhooks.OfDeployment(s.Deployment)
			hooks.ProveClosedRecords()
			s.Start("")
			if s.Stop(s.Settle()...); isPutBack {
				hooks.SnapshotArbiter()()
			}
			if took := s.grantsWithin(arbiterGrace, s.Start("").Client()); (took > 4*time.Second) != isPutBack {
				t.Errorf("put back: %v; the start has taken %v", isPutBack, took)
			}
		})
	}
}

func TestStopDuringAPauseKeepsThePauseAndReportsNoLoss(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.acquireMany(40)
		_, err := s.remote.Acquire(t.Context(), &client.AcquireRequest{LockID: "named", ClientID: "shop", TTL: time.Hour})
		check(t, err)
		s.Kill(s.Instances()...)
		s.getsReady(s.Start(""))
		s.Stop(s.Instances()...)
		s.getsReady(s.Start(""))
		s.remote = s.Instances()[0].Client()
		if began := s.record().Began; began.Lost() != "" || began.Pause < longTTL/2 || s.holderOf("named") == "" {
			t.Errorf("it began with %+v, and %q has the lock with a name", began, s.holderOf("named"))
		}
	})
}

func TestOldLogShowsNoOutdatedTokenOfAFreeLock(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		crashed := s.Instances()[0]
		check(t, s.hold(s.remote, "order", usualTTL).Release(t.Context()))
		s.Kill(crashed)
		s.getsReady(s.Start(""))
		s.remote = s.Instances()[0].Client()
		later := s.awaitLock(s.remote, "order", usualTTL)
		check(t, later.Release(t.Context()))
		s.Stop(s.Instances()...)
		s.getsReady(s.Restart(crashed))
		found, err := s.Instances()[0].Client().GetLocks(t.Context(), &client.GetLocksRequest{})
		check(t, err)
		if began := s.record().Began; began.Reason != mandate.WasClosed || !began.FromLog {
			t.Fatalf("the generation began with %+v", began)
		}
		for _, l := range found.Locks {
			if l.LockID == "order" && l.Version < later.Token() {
				t.Errorf("the lock has token %d after %d", l.Version, later.Token())
			}
		}
	})
}
