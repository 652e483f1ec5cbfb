package instance

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// environment is a service's instances in one place, with their own database and their own name in DNS.
type environment struct {
	*site
	database    *database
	withoutJoin bool
	listed      atomic.Pointer[[]string]
	sign        mandate.Signer
	store       arbiter.Store // wraps database, unless it is nil
}

// database fails at once while it is down.
type database struct {
	arbitertest.Memory
	down atomic.Bool
}

func (d *database) Load(ctx context.Context) ([]byte, string, error) {
	if d.down.Load() {
		return nil, "", syscall.ECONNREFUSED
	}
	return d.Memory.Load(ctx)
}

func (d *database) dump() []byte {
	synctest.Wait()
	record, _, _ := d.Memory.Load(context.Background())
	return record
}

func (e *environment) restore(dump []byte) {
	synctest.Wait()
	_, version, err := e.database.Memory.Load(e.tb.Context())
	e.check(errors.Join(err, e.database.Swap(e.tb.Context(), version, dump)))
}

func (s *site) environment() *environment {
	e := &environment{site: s, database: new(database)}
	e.listed.Store(new([]string))
	return e
}

func (e *environment) start(hosts ...string) (all []*Instance) {
	for _, host := range hosts {
		e.listed.Store(new(append(slices.Clone(*e.listed.Load()), host+":1")))
		all = append(all, e.site.start(host, func(c *Config) {
			c.Arbiter, c.ArbiterGrace, c.Ephemeral, c.Sign = e.database, 20*time.Second, true, e.sign
			c.Arbiter = cmp.Or(e.store, c.Arbiter)
			c.Node.Limits.DefaultTTL = 5 * time.Second
			c.Resolve = func(context.Context) ([]string, error) { return slices.Clone(*e.listed.Load()), nil }
			if e.withoutJoin {
				c.Resolve = nil
			}
		}))
	}
	return all
}

// kill takes an instance out of DNS, too.
func (e *environment) kill(all ...*Instance) {
	for _, in := range all {
		e.listed.Store(new(slices.DeleteFunc(slices.Clone(*e.listed.Load()), func(addr string) bool { return addr == in.address() })))
		e.check(in.Close())
	}
}

func (e *environment) refreshFrom(other *environment) { e.restore(other.database.dump()) }

// token takes and releases a lock, as soon as the instance serves.
func (s *site) token(in *Instance, limit time.Duration) (token int64) {
	s.tb.Helper()
	for begun := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		err := client.Do(s.within(2*time.Second), in.Client(), rand.Text(), func(_ context.Context, got int64) error { token = got; return nil }, client.WithTTL(5*time.Second))
		if err == nil {
			return token
		}
		if time.Since(begun) > limit {
			s.tb.Fatalf("%s grants no lock within %v: %v", in.Name(), limit, err)
		}
	}
}

// areApart checks that each group is one cluster, which has heard of no other instance.
func (s *site) areApart(groups ...[]*Instance) {
	s.tb.Helper()
	lock := rand.Text()
	for _, group := range groups {
		for n, in := range group {
			s.token(in, 45*time.Second)
			_, err := in.Client().Acquire(s.tb.Context(), &client.AcquireRequest{LockID: lock, ClientID: in.Name()})
			if (err == nil) != (n == 0) {
				s.tb.Fatalf("%s has %v", in.Name(), err)
			}
			for _, c := range in.contacts() {
				if !slices.ContainsFunc(group, func(other *Instance) bool { return other.Name() == c.Name }) {
					s.tb.Fatalf("%s is in contact with %s", in.Name(), c.Name)
				}
			}
		}
	}
}

func TestCopyOfTheDatabaseBecomesAClusterOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		production, staging := s.environment(), s.environment()
		p := production.start("p1", "p2", "p3")
		s.token(p[0], 20*time.Second)
		time.Sleep(5 * time.Second)
		staging.refreshFrom(production)

		// A new instance of staging gets an address that production remembers.
		production.kill(p[2])
		q := staging.start("s1", "p3", "s2")
		p[2] = production.start("p4")[0]
		time.Sleep(30 * time.Second)
		s.areApart(p, q)
		time.Sleep(10 * time.Second) // staging may just have taken over, and have only one voter

		// And the other way round, while both run. Staging loses its leader, so it asks all addresses that it knows.
		gone := leaderFirst(q)[0]
		staging.kill(gone)
		p, q = append(p, production.start(gone.cfg.Host)...), q[1:]
		time.Sleep(5 * time.Second)
		s.areApart(p, q)
		gone = leaderFirst(p[:3])[0]
		production.kill(gone)
		p, q = p[1:], append(q, staging.start(gone.cfg.Host)...)
		time.Sleep(5 * time.Second)
		s.areApart(p, q)
	})
}

func TestBlueAndGreenOnOneDatabaseShareTheirCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		blue, green := s.environment(), s.environment()
		green.database = blue.database
		b := blue.start("b1", "b2")
		s.token(b[0], 20*time.Second)
		g := green.start("g1", "g2")
		s.token(g[0], 5*time.Second)
		s.areApart(append(b, g...))
	})
}

func TestRunningClusterOutlivesARefreshOfItsDatabase(t *testing.T) {
	for _, kind := range []string{"another cluster", "another secret", "an earlier generation", "a later generation"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				production, staging := s.environment(), s.environment()
				if kind == "another secret" {
					production.sign = func([]byte) [][]byte { return [][]byte{[]byte("production")} }
				}
				var p []*Instance
				startProduction := func(host string) {
					production.kill(p...)
					p = production.start(host)
					s.token(p[0], 45*time.Second)
				}
				if strings.HasSuffix(kind, "generation") {
					startProduction("p0")
					staging.refreshFrom(production)
				}
				q := staging.start("s1", "s2", "s3")
				s.token(q[0], 45*time.Second)
				if time.Sleep(5 * time.Second); kind != "an earlier generation" {
					startProduction("p1")
				}
				held, err := client.Hold(t.Context(), q[1].Client(), "kept", client.WithTTL(5*time.Second))
				s.check(err)
				copied := s.token(p[0], time.Second)
				staging.refreshFrom(production)
				time.Sleep(30 * time.Second)
				if token := s.token(q[0], time.Second); token <= copied {
					t.Errorf("token %d is not above %d, which came with the copy", token, copied)
				}
				s.check(errors.Join(held.Err(), held.Release(t.Context())))
				s.areApart(p, q)
			})
		})
	}
}

// The copy is of a later generation, and lacks the record. That is no removal.
func TestSurvivorKeepsItsFinishedWorkBesideACopy(t *testing.T) {
	for _, otherSecret := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			production, staging := s.environment(), s.environment()
			if otherSecret {
				production.sign = func([]byte) [][]byte { return [][]byte{[]byte("production")} }
			}
			p := production.start("p0")[0]
			s.token(p, 20*time.Second)
			staging.refreshFrom(production)
			q := staging.start("s")[0]
			runs := func() bool {
				s.token(q, 45*time.Second)
				ran, err := client.Once(t.Context(), q.Client(), "once", time.Hour, func(context.Context, int64) error { return nil })
				s.check(err)
				return ran
			}
			runs()
			staging.database.down.Store(true)
			production.kill(p)
			s.token(production.start("p1")[0], 45*time.Second)
			time.Sleep(5 * time.Second)
			staging.refreshFrom(production)
			if staging.database.down.Store(false); runs() {
				t.Errorf("with another secret (%v), the work has run again", otherSecret)
			}
		})
	}
}

func TestForeignRecordIsTakenOverOnlyIfNobodyRenewsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		first, second := s.environment(), s.environment()
		second.database, second.sign = first.database, func([]byte) [][]byte { return [][]byte{[]byte("second")} }
		owner := first.start("a")[0]
		s.token(owner, 20*time.Second)
		waiting := second.start("b", "c")
		time.Sleep(2 * time.Minute)
		if _, err := waiting[0].Backend().Health(t.Context(), &client.HealthRequest{}); !strings.Contains(fmt.Sprint(err), "another secret") {
			t.Fatalf("beside the record's owner, it has %v", err)
		}
		last := s.token(owner, time.Second)
		first.kill(owner)
		killed := time.Now()
		if token := s.token(waiting[0], 40*time.Second); token <= last || time.Since(killed) < 22*time.Second {
			t.Errorf("token %d follows %d after %v", token, last, time.Since(killed))
		}
		s.areApart(waiting)
	})
}

// Nobody can tell whose it is.
func TestUnreadableRecordIsNeverTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		e := s.environment()
		s.check(e.database.Swap(t.Context(), "", []byte("text")))
		in := e.start("a")[0]
		time.Sleep(2 * time.Minute)
		if _, err := in.Backend().Health(t.Context(), &client.HealthRequest{}); !strings.Contains(fmt.Sprint(err), "unreadable") {
			t.Fatal(err)
		}
	})
}

// slowDatabase takes a while for each write.
type slowDatabase struct {
	arbitertest.Memory
	delay time.Duration
}

func (d *slowDatabase) Swap(ctx context.Context, version string, record []byte) error {
	time.Sleep(d.delay)
	return d.Memory.Swap(ctx, version, record)
}

// With slow writes, all instances decide before any has written its record.
func TestInstancesWithDifferentRecordsFormOneCluster(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, "a", "b", "c", "d")
			var all []*Instance
			for _, host := range []string{"a", "b", "c", "d"} {
				all = append(all, s.start(host, func(c *Config) { c.Arbiter, c.Ephemeral = &slowDatabase{delay: delay}, true }))
			}
			time.Sleep(30 * time.Second)
			s.areApart(all)
		})
	}
}

func TestTwoDumpsAreNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		production, staging := s.environment(), s.environment()
		staging.withoutJoin = true
		p := production.start("p")
		s.token(p[0], 20*time.Second)
		staging.refreshFrom(production)
		q := staging.start("s")
		time.Sleep(13 * time.Second)
		staging.refreshFrom(production)
		s.areApart(p, q)
	})
}

// The backup was made while the service was stopped. An instance starts before the running one has repaired the record.
func TestRestoredClosedMarkGivesNoSecondHolder(t *testing.T) {
	for _, withoutJoin := range []bool{false, true} {
		for _, outage := range []time.Duration{0, 5 * time.Second, 21 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				e := s.environment()
				e.withoutJoin = withoutJoin
				stopped := e.start("a")[0]
				s.token(stopped, 20*time.Second)
				stopped.Leave()
				e.kill(stopped)
				backup := e.database.dump()
				running := e.start("b")[0]
				s.token(running, 20*time.Second)
				s.hold(running, "invoice")
				time.Sleep(time.Second)
				e.database.down.Store(outage > 0)
				e.restore(backup)
				newcomer := e.start("c")[0]
				time.Sleep(outage)
				e.database.down.Store(false)
				s.token(newcomer, time.Minute)
				if _, err := newcomer.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoice", ClientID: "second"}); !errors.Is(err, client.ErrLockHeld) {
					t.Errorf("without Join: %v, outage of %v: %v", withoutJoin, outage, err)
				}
			})
		}
	}
}

func TestRestartAtTheSameAddressServesAtOnceWithoutJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		e := s.environment()
		e.withoutJoin = true
		for _, limit := range []time.Duration{20 * time.Second, time.Second} {
			begun, in := time.Now(), e.start("a")[0]
			if s.token(in, limit); time.Since(begun) > limit {
				t.Errorf("it serves after %v", time.Since(begun))
			}
			in.Leave()
			e.kill(in)
		}
	})
}

func TestNewcomerWaitsForAClusterWhoseDatabaseReturnsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		e := s.environment()
		e.withoutJoin = true
		all := e.start("a", "b", "c")
		s.areApart(all)
		e.database.down.Store(true)
		time.Sleep(25 * time.Second)
		e.database.Delete()
		e.database.down.Store(false)
		s.areApart(append(all, e.start("d")...))
	})
}

func TestRolloutDuringARefreshNeedsNoPerson(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		production, staging := s.environment(), s.environment()
		production.sign = func([]byte) [][]byte { return [][]byte{[]byte("production")} }
		s.token(production.start("p")[0], 20*time.Second)
		old := staging.start("a")[0]
		s.token(old, 20*time.Second)
		staging.database.down.Store(true)
		fresh := staging.start("b")[0]
		time.Sleep(5 * time.Second)
		staging.kill(old)
		staging.refreshFrom(production)
		staging.database.down.Store(false)
		s.token(fresh, 45*time.Second)
	})
}
