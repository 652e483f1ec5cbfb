package join

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// openLoop starts a short piece of work every 500 ms, each with its own deadline. The result waits for them, and counts.
func openLoop(t *testing.T, c client.Client) (stop func() (finished, begun int64)) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var done, n atomic.Int64
	all.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
			lock := fmt.Sprint("work/", n.Add(1))
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if client.Do(ctx, c, lock, func(context.Context, int64) error { time.Sleep(200 * time.Millisecond); return nil }) == nil {
					done.Add(1)
				}
			})
		}
	})
	return func() (int64, int64) {
		cancel()
		all.Wait()
		return done.Load(), n.Load()
	}
}

func (s *site) outage(during func()) {
	s.Arbiter().Down()
	end := time.After(arbiterGrace * 2 / 3)
	during()
	<-end
	s.Arbiter().Heal()
}

var ordinaryDays = map[string]func(*site){
	"rollout": func(s *site) {
		for _, old := range s.Instances() {
			s.Replace(old)
		}
	},
	"scaling": func(s *site) {
		s.Stop(start(s.Deployment, 4)...)
		s.Stop(s.Settle()[:2]...)
		start(s.Deployment, 2)
	},
	"frozen minority": func(s *site) {
		leader := s.Settle()[0]
		s.Pause(leader)
		time.Sleep(2 * arbiterGrace)
		s.Resume(leader)
	},
	"cut off minority": func(s *site) {
		s.Partition(s.Settle()[1])
		time.Sleep(2 * arbiterGrace)
		s.Heal()
	},
	"outage with a crash of the leader": func(s *site) {
		leader := s.Settle()[0]
		s.outage(func() { time.Sleep(3 * time.Second); s.Kill(leader); s.Start("") })
	},
	"outage with a hang of the leader": func(s *site) {
		leader := s.Settle()[0]
		s.outage(func() { time.Sleep(15 * time.Second); s.Pause(leader) })
		s.Resume(leader)
	},
	"only the leader loses the arbiter": func(s *site) {
		s.Arbiter().Cut(s.Settle()[0])
		time.Sleep(2 * arbiterGrace)
		s.Arbiter().Heal()
	},
	"newcomer reaches only the arbiter": func(s *site) {
		startHidden(s.Deployment, 1)
		time.Sleep(3 * arbiterGrace)
		s.Heal()
	},
	"slow arbiter": func(s *site) {
		s.Arbiter().Delay(time.Second)
		time.Sleep(2 * arbiterGrace)
		s.Replace(s.Settle()[0])
	},
	"lost answers": func(s *site) {
		s.Arbiter().LoseAnswers(0.3, 2*time.Second)
		time.Sleep(2 * arbiterGrace)
		s.Replace(s.Settle()[0])
	},
	"deleted record": func(s *site) {
		s.Arbiter().Delete()
		startHidden(s.Deployment, 1)
		time.Sleep(2 * arbiterGrace)
		s.Heal()
	},
	"rolled back record": func(s *site) {
		restore := s.Arbiter().Backup()
		s.Replace(s.Settle()[0])
		restore()
	},
}

// Each day also runs without an arbiter: no caller may do worse with one.
func TestArbiterDoesNothingOnAnOrdinaryDay(t *testing.T) {
	testsize.FullOnly(t)
	for name, day := range ordinaryDays {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !strings.Contains(name, "crash") {
				mostlyIdle(t)
			}
			if with, without := failedOn(t, day, true), failedOn(t, day, false); with > without+2 {
				t.Errorf("%d pieces of work have failed, and %d without an arbiter", with, without)
			}
		})
	}
}

func failedOn(t *testing.T, day func(*site), arbiter bool) (failed int64) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: arbiter})
		if startEphemeral(s.Deployment, 3); !arbiter {
			check(t, s.Init(0))
		}
		s.Settle()
		s.remote = s.Dial()
		short, long := s.hold(s.remote, "short", usualTTL), s.hold(s.remote, "long", 45*time.Second)
		time.Sleep(time.Second)
		stop := openLoop(t, s.remote)
		day(s)
		s.keeps(short)
		finished, begun := stop()
		failed = begun - finished
		if check(t, long.Err()); arbiter {
			s.beganBy(mandate.Bootstrap)
		}
		s.Settle()
	})
	return failed
}

// The outage begins at each moment of the renewals' cycle.
func TestOutageOfTwoThirdsOfTheGraceCostsNoMandate(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		for shift := time.Duration(0); shift < 4*time.Second; shift += testsize.Pick(1300*time.Millisecond, 300*time.Millisecond) {
			time.Sleep(arbiterGrace/2 + shift)
			least := arbiterGrace
			watch := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					for _, i := range s.Instances() {
						least = min(least, i.Metrics(t.Context()).Instance.Arbiter.MandateLeft)
					}
				}
			}
			s.outage(func() {
				watch(arbiterGrace / 2)
				s.says(s.health(s.Settle()[0]), "cannot use the arbiter")
			})
			if watch(arbiterGrace / 3); least == 0 {
				t.Fatalf("a mandate has ended, with a shift of %v", shift)
			}
		}
	})
}

func TestSameGenerationGoesOnAfterALongOutage(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, n := range []int{1, 2, 4} {
		arbitrated(t, n, func(t *testing.T, s *site) {
			s.Arbiter().Down()
			time.Sleep(arbiterGrace)
			for _, i := range s.Instances() {
				if _, err := i.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "late", ClientID: "me"}); err == nil {
					t.Fatal("a lock was granted without a mandate")
				}
			}
			startHidden(s.Deployment, 1)
			time.Sleep(3 * arbiterGrace)
			s.Arbiter().Heal()
			s.servesWithin(10 * time.Second)
			time.Sleep(2 * arbiterGrace)
			s.beganBy(mandate.Bootstrap)
		})
	}
}

func TestOnlyTheFirstUseOfALongerTTLNeedsTheArbiter(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		acquire := func(lock string, ttl time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			held, err := client.Hold(ctx, s.remote, lock, client.WithTTL(ttl))
			if err == nil {
				err = held.Release(ctx)
			}
			return err
		}
		begun := time.Now()
		if check(t, acquire("export", time.Hour)); time.Since(begun) > time.Second || s.record().Longest.TTL.Of("export") != time.Hour {
			t.Fatalf("after %v, the record has %+v", time.Since(begun), s.record().Longest)
		}
		time.Sleep(time.Second)
		s.outage(func() {
			s.Kill(s.Settle()[0])
			check(t, acquire("export", time.Hour))
			err := acquire("export", 2*time.Hour)
			s.says(fmt.Sprint(err), "must record a TTL above 1h")
		})
		s.Start("")
		if time.Sleep(17 * arbiterGrace); s.record().Longest.TTL.Longest() != usualTTL {
			t.Errorf("long after its last use, the record has %+v", s.record().Longest)
		}
	})
}

func TestRolloutsTurnTheArbiterOnAndOff(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, n := range []int{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{})
			startEphemeral(s.Deployment, n)
			check(t, s.InitExpect(0, n))
			s.remote = s.Dial()
			held := s.hold(s.remote, "kept", usualTTL)
			for _, on := range []bool{true, false, true} {
				s.UseArbiter(on)
				for replaced, old := range s.Instances() {
					s.Replace(old)
					s.Settle()
					if time.Sleep(5 * time.Second); s.record().Off == (on && replaced == n-1) {
						t.Fatalf("on is %v for %d of %d instances, but the record has %+v", on, replaced+1, n, s.record())
					}
				}
			}
			s.keeps(held)
			s.Kill(s.Instances()...)
			s.Start("")
			s.servesWithin(healTime)
		})
	}
}

// Its voters lead without a mandate.
func TestRecordThatIsOffIsNeverTakenOver(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.UseArbiter(false)
		s.Replace(s.Instances()[0])
		s.UseArbiter(true)
		newcomer := startHidden(s.Deployment, 1)[0]
		time.Sleep(healTime)
		s.says(s.health(newcomer), "the arbiter is off")
	})
}

func TestRolloutWaitsForAnInstanceThatCannotUseItsArbiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{})
		startEphemeral(s.Deployment, 3)
		check(t, s.Init(0))
		s.UseArbiter(true)
		s.Arbiter().LoseAnswers(1, time.Hour) // it can read, but not write
		next := s.Start("")
		time.Sleep(arbiterGrace)
		s.says(fmt.Sprint(next.Probe(t.Context())), "cannot use the arbiter")
		s.grantsWithin(time.Second, next.Client())
		s.Arbiter().Heal()
		time.Sleep(2 * time.Second)
		check(t, next.Probe(t.Context()))
		s.Kill(s.Instances()...) // the late writes must not keep them idle for an hour
	})
}

func TestNonMembersLeaveTheArbiterAlone(t *testing.T) {
	mostlyIdle(t)
	requests := func(instances int) (n int) {
		arbitrated(t, instances, func(_ *testing.T, s *site) {
			before := s.Arbiter().Requests()
			time.Sleep(arbiterGrace)
			n = s.Arbiter().Requests() - before
		})
		return n
	}
	if few, many := requests(3), requests(8); many > few*3/2 || few > 90 {
		t.Errorf("in %v, 3 instances have made %d requests, and 8 have made %d", arbiterGrace, few, many)
	}
}
