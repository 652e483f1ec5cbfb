package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// ending is how the work of a holder has ended that works until it is told.
type ending struct {
	at    time.Time // when the work's context ended
	cause error
	err   error // what Do or RunWithLock returned
}

// job is work that is to be done under a lock.
type job struct {
	ctx   context.Context
	locks client.RaftLockClient
	lock  string
	ttl   time.Duration
	work  func(context.Context) error
}

// holders are the ways to do a job while its lock is renewed.
var holders = map[string]func(job) error{"Hold": job.hold, "Do": job.do, "RunWithLock": job.run}

func (j job) hold() error {
	h, err := client.Hold(j.ctx, j.locks, j.lock, client.WithTTL(j.ttl))
	if err != nil {
		return err
	}
	err = j.work(h.Context())
	lost := h.Err()
	ctx, cancel := context.WithTimeout(j.ctx, time.Second)
	defer cancel()
	return errors.Join(err, lost, h.Release(ctx))
}

func (j job) do() error {
	return client.Do(j.ctx, j.locks, j.lock, func(ctx context.Context, _ int64) error { return j.work(ctx) }, client.WithTTL(j.ttl))
}

func (j job) run() error {
	return client.RunWithLock(j.ctx, j.locks, j.lock, "holder", j.ttl, j.ttl/3, j.work)
}

// holdToTheEnd holds a lock in one of the ways and returns the end of the work's
// context, after started was closed.
func holdToTheEnd(t *testing.T, way string, c client.RaftLockClient, lock string, ttl time.Duration, started chan<- struct{}) ending {
	var e ending
	e.err = holders[way](job{t.Context(), c, lock, ttl, func(ctx context.Context) error {
		close(started)
		<-ctx.Done()
		e.at, e.cause = time.Now(), context.Cause(ctx)
		return nil
	}})
	return e
}

// beside runs holdToTheEnd beside the test, and returns when the lock is held.
func beside(t *testing.T, way string, c client.RaftLockClient, lock string, ttl time.Duration) <-chan ending {
	started, ended := make(chan struct{}), make(chan ending, 1)
	go func() { ended <- holdToTheEnd(t, way, c, lock, ttl, started) }()
	<-started
	return ended
}

// Whatever keeps renewals from coming through, the work's context ends before
// another is granted the lock, and the loss is told.
func TestLossIsToldBeforeTheNextGrant(t *testing.T) {
	const ttl = 9 * time.Second
	ways := map[string]func(m *machine){
		"calls hang":        func(m *machine) { m.cut() },
		"connections break": func(m *machine) { m.onRenew(brokenRenewal) },
		"answers are lost": func(m *machine) {
			m.onRenew(func(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
				return lostRenewal(ctx, nil)
			})
		},
		"renewals are refused for another reason": func(m *machine) {
			m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
				return &client.RenewResult{}, client.NewClientError("Renew", client.ErrRateLimit, pb.ErrorCode_RATE_LIMITED, nil)
			})
		},
	}
	for way := range holders {
		for name, fail := range ways {
			t.Run(way+", "+name, func(t *testing.T) {
				bubble(t, func(t *testing.T, c *testcluster.Cluster) {
					m := newMachine(c.Client())
					begun := time.Now()
					ended := beside(t, way, m, "a", ttl)
					time.Sleep(4 * time.Second) // past the first renewal
					fail(m)
					m.onRelease(lostRelease) // or the end itself would bring the next grant
					next := take(t, c.Client(), "a")
					e := <-ended
					is(t, "the cause", e.cause, client.ErrLockLost)
					is(t, "what is returned", e.err, client.ErrLockLost)
					equal(t, "the end of the work", e.at.Sub(begun), 12*time.Second-90*time.Millisecond)
					if !e.at.Before(next) {
						t.Errorf("the work ended %v after the next grant", e.at.Sub(next))
					}
				})
			})
		}
	}
}

// A refusal that says that the grant is over ends a hold at once, and so does a
// client that was closed.
func TestRefusalEndsAHoldAtOnce(t *testing.T) {
	for way := range holders {
		for _, refusal := range []error{
			client.ErrNotLockOwner, client.ErrVersionMismatch, client.ErrLockNotFound, client.ErrClientClosed,
		} {
			t.Run(fmt.Sprint(way, ", ", refusal), func(t *testing.T) {
				bubble(t, func(t *testing.T, c *testcluster.Cluster) {
					m := newMachine(c.Client())
					begun := time.Now()
					ended := beside(t, way, m, "a", 30*time.Second)
					m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
						return &client.RenewResult{}, client.NewClientError("Renew", refusal, 0, nil)
					})
					e := <-ended
					equal(t, "the end of the work", e.at.Sub(begun), 10*time.Second)
					is(t, "the cause", e.cause, client.ErrLockLost, refusal)
					is(t, "what is returned", e.err, client.ErrLockLost, refusal)
				})
			})
		}
	}
}

// A client that is closed under a hold ends it at the next renewal; the cluster
// lets the lock go when its time is over, and not before.
func TestClientIsClosedUnderAHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl, begun := c.Client(), time.Now()
		h := mustHold(t, cl, "a")
		time.Sleep(15 * time.Second)
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
		equal(t, "Err before the renewal", h.Err(), nil)
		<-h.Done()
		equal(t, "the end", time.Since(begun), 20*time.Second)
		is(t, "Err", h.Err(), client.ErrLockLost, client.ErrClientClosed)
		is(t, "Release", h.Release(t.Context()), client.ErrLockLost)
		if next := take(t, c.Client(), "a").Sub(begun); next < 40*time.Second {
			t.Errorf("the next grant came after %v", next)
		}
	})
}

// A holder whose member is cut off from the others is told before the next
// grant; one whose leader falls goes on.
func TestHoldersInAClusterOfThree(t *testing.T) {
	for way := range holders {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3)
				for i := range 3 {
					<-c.Node(i).Ready()
				}
				leader := c.Leader()
				cl := c.ClientOn((leader + 1) % 3)
				ended := beside(t, way, cl, "a", 9*time.Second)
				for range 3 {
					fell := c.CrashLeader()
					time.Sleep(5 * time.Second)
					c.Restart(fell)
					time.Sleep(5 * time.Second)
				}
				if len(ended) > 0 {
					t.Fatal("lost with a leader")
				}
				cut := c.ClientOn((c.Leader() + 1) % 3)
				other := c.ClientOn(c.Leader())
				cutEnded := beside(t, way, cut, "b", 9*time.Second)
				c.Isolate((c.Leader() + 1) % 3)
				next := take(t, other, "b")
				e := <-cutEnded
				is(t, "the cause", e.cause, client.ErrLockLost)
				if !e.at.Before(next) {
					t.Errorf("told %v after the next grant", e.at.Sub(next))
				}
				c.Heal()
				_ = cl.Close()
				<-ended
			})
		})
	}
}

// A hold that cannot be renewed for a while goes on when it can be again.
func TestHoldOutlastsAnOutage(t *testing.T) {
	for way := range holders {
		t.Run(way, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				m := newMachine(c.Client())
				ended := beside(t, way, m, "a", 9*time.Second)
				for range 10 {
					time.Sleep(3500 * time.Millisecond)
					m.cut()
					time.Sleep(4500 * time.Millisecond) // less than what a renewal leaves
					m.mend()
				}
				select {
				case e := <-ended:
					t.Fatalf("lost: %+v", e)
				default:
				}
				m.cut()
				<-ended
			})
		})
	}
}

// A process that was stopped past its end is told at its first look, and the
// cluster refuses it, whichever way its clock tells of the pause.
func TestStoppedHolder(t *testing.T) {
	for _, goOn := range []struct {
		name string
		do   func(m *machine)
	}{
		{"stopped process", func(m *machine) { m.warp.Resume() }},
		{"suspended machine", func(m *machine) { m.warp.Wake() }},
	} {
		t.Run(goOn.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				m := newMachine(c.Client())
				h := mustHold(t, m, "a")
				handle := acquired(t, m, "b", 30*time.Second)
				for name, look := range map[string]func() bool{
					"Err":                func() bool { return h.Err() != nil },
					"the context's Err":  func() bool { return h.Context().Err() != nil },
					"the context's Done": func() bool { return isClosed(h.Context().Done()) },
					"Done":               func() bool { return isClosed(h.Done()) },
					"IsHeld":             func() bool { return !handle.IsHeld() },
					"Lock":               func() bool { return handle.Lock() == nil },
				} {
					if look() {
						t.Errorf("%s says lost before the pause", name)
					}
				}
				m.warp.Pause()
				take(t, c.Client(), "a")
				take(t, c.Client(), "b")
				goOn.do(m)
				// No goroutine of the holder has run since: these are first looks.
				equal(t, "IsHeld", handle.IsHeld(), false)
				equal(t, "Lock", handle.Lock(), (*client.Lock)(nil))
				is(t, "Err", h.Err(), client.ErrLockLost)
				if !isClosed(h.Done()) || h.Context().Err() == nil {
					t.Error("the context still runs")
				}
				is(t, "the handle's renewal", handle.Renew(t.Context(), time.Minute), client.ErrNotLockOwner, client.ErrLockLost)
				is(t, "the handle's release", handle.Release(t.Context()), client.ErrNotLockOwner)
				is(t, "the hold's release", h.Release(t.Context()), client.ErrLockLost)
				stale := &client.RenewRequest{LockID: "a", ClientID: h.Lock().OwnerID, Version: h.Token(), NewTTL: time.Minute}
				_, err := m.Renew(t.Context(), stale)
				is(t, "the cluster on the token", err, client.ErrNotLockOwner)
				equal(t, "the owner of a", info(t, m, "a").OwnerID, "another")
				equal(t, "the owner of b", info(t, m, "b").OwnerID, "another")
			})
		})
	}
}

// Each look alone tells a holder on a machine that slept, whose timers are late.
func TestFirstLook(t *testing.T) {
	looks := map[string]func(h *client.Held) bool{
		"Err":                func(h *client.Held) bool { return h.Err() != nil },
		"the context's Err":  func(h *client.Held) bool { return h.Context().Err() != nil },
		"the context's Done": func(h *client.Held) bool { return isClosed(h.Context().Done()) },
		"Done":               func(h *client.Held) bool { return isClosed(h.Done()) },
	}
	for name, look := range looks {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				m := newMachine(c.Client())
				h := mustHold(t, m, "a")
				m.warp.Pause()
				time.Sleep(time.Minute)
				m.warp.Wake()
				if !look(h) {
					t.Error("does not say that the lock is lost")
				}
			})
		})
	}
	for _, way := range []string{"Do", "RunWithLock"} {
		t.Run(way, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				m := newMachine(c.Client())
				err := holders[way](job{t.Context(), m, "a", 30 * time.Second, func(ctx context.Context) error {
					m.warp.Pause()
					time.Sleep(time.Minute)
					m.warp.Wake()
					if ctx.Err() == nil {
						t.Error("does not say that the lock is lost")
					}
					return nil
				}})
				is(t, "what is returned", err, client.ErrLockLost)
			})
		})
		t.Run(way+" without a look", func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				m := newMachine(c.Client())
				err := holders[way](job{t.Context(), m, "a", 30 * time.Second, func(ctx context.Context) error {
					m.warp.Pause()
					time.Sleep(time.Minute)
					m.warp.Wake()
					return nil
				}})
				is(t, "what is returned", err, client.ErrLockLost)
			})
		})
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Holders with clocks that run wrong are cut off at any time: each one's work ends
// before the next holder is granted the lock. The long run has a thousand of them.
func TestThousandLosses(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		seeds := testsize.Pick(testsize.Raced[uint64](30, 100), 1000)
		var all sync.WaitGroup
		for seed := range seeds {
			all.Go(func() { loseOnce(t, c, seed) })
		}
		all.Wait()
	})
}

func loseOnce(t *testing.T, c *testcluster.Cluster, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	ttl := 100*time.Millisecond + time.Duration(random.Int64N(int64(2*time.Minute)))
	if seed%4 == 0 {
		ttl = 100*time.Millisecond + time.Duration(random.Int64N(int64(time.Second)))
	}
	way := []string{"Hold", "Do", "RunWithLock"}[random.IntN(3)]
	lock := fmt.Sprint("lock-", seed)
	m := newMachine(c.Client())
	m.warp.SkewRate(1000*random.Float64() - 500)
	ended := beside(t, way, m, lock, ttl)

	next := make(chan time.Time)
	go func() { next <- take(t, c.Client(), lock) }()
	time.Sleep(time.Duration(random.Int64N(int64(5 * ttl))))
	m.onRelease(lostRelease)
	switch random.IntN(3) {
	case 0:
		m.cut()
	case 1:
		m.onRenew(brokenRenewal)
	case 2: // renewed, and not answered
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			if random.IntN(2) == 0 {
				_, _ = m.RaftLockClient.Renew(ctx, req) // refused when it comes too late
			}
			return brokenRenewal(ctx, req)
		})
	}
	e := <-ended
	at := <-next
	m.mendAndDrain()
	if e.cause == nil || !errors.Is(e.cause, client.ErrLockLost) || !e.at.Before(at) {
		t.Errorf("seed %d (%s, TTL %v): told %v before the next grant, %v", seed, way, ttl, at.Sub(e.at), e.cause)
	}
}

// A renewal that comes through after the end does not bring the lock back, and
// what it won is given back.
func TestLateRenewalIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			res, err := m.RaftLockClient.Renew(context.WithoutCancel(ctx), req)
			time.Sleep(time.Minute) // the answer is late
			return res, err
		})
		time.Sleep(900 * time.Millisecond)
		err := handle.Renew(t.Context(), time.Hour)
		is(t, "the late renewal", err, client.ErrLockLost, client.ErrNotLockOwner)
		equal(t, "IsHeld", handle.IsHeld(), false)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// The same when nobody hears of it.
func TestLateRenewalWithoutAnAnswerIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			_, _ = m.RaftLockClient.Renew(ctx, req)
			return lostRenewal(ctx, req)
		})
		begun := time.Now()
		is(t, "the renewal", handle.Renew(t.Context(), time.Hour), client.ErrLockLost, client.ErrOutcomeUnknown)
		equal(t, "its end", time.Since(begun), 950*time.Millisecond)
		time.Sleep(50 * time.Millisecond) // the holder's time to stop
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// The same when the renewal gives up before the end of the grant.
func TestRenewalThatGaveUpIsReleasedAtTheEnd(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			_, _ = m.RaftLockClient.Renew(ctx, req)
			return lostRenewal(ctx, req)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		is(t, "the renewal", handle.Renew(ctx, time.Hour), client.ErrOutcomeUnknown)
		time.Sleep(899 * time.Millisecond)
		equal(t, "IsHeld", handle.IsHeld(), false)
		equal(t, "the owner until the known end", info(t, m, "a").OwnerID != "", true)
		time.Sleep(time.Millisecond)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// A renewal that is under way at the local end does not take the holder's time to stop.
func TestLostRenewalLeavesTheHolderItsMargin(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", 30*time.Second)
		end := handle.Lock().ExpiresAt
		m.onRenew(lostRenewal)
		is(t, "the renewal", handle.Renew(t.Context(), time.Hour), client.ErrLockLost)
		equal(t, "the time to stop", time.Until(end), 300*time.Millisecond)
		time.Sleep(299 * time.Millisecond)
		equal(t, "the owner until the known end", info(t, m, "a").OwnerID, "me")
	})
}

// The local end, for each length of a grant.
func TestLocalEnd(t *testing.T) {
	for _, c := range []struct{ ttl, end time.Duration }{
		{100 * time.Millisecond, 50 * time.Millisecond}, // at most half
		{160 * time.Millisecond, 110 * time.Millisecond},
		{time.Second, 950 * time.Millisecond},
		{5 * time.Second, 4950 * time.Millisecond},
		{30 * time.Second, 29700 * time.Millisecond}, // a hundredth
		{10 * time.Minute, 594 * time.Second},
	} {
		bubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
			m := newMachine(cluster.Client())
			begun := time.Now()
			handle := acquired(t, m, "a", c.ttl)
			time.Sleep(c.end - time.Nanosecond - time.Since(begun))
			equal(t, fmt.Sprint(c.ttl, ": held a moment before ", c.end), handle.IsHeld(), true)
			time.Sleep(time.Nanosecond)
			equal(t, fmt.Sprint(c.ttl, ": held at ", c.end), handle.IsHeld(), false)
			equal(t, fmt.Sprint(c.ttl, ": the lock at ", c.end), handle.Lock(), (*client.Lock)(nil))
		})
	}
}

func TestLossTellsWhyRenewalsFailed(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		ended := beside(t, "Do", m, "a", 3*time.Second)
		m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
			return nil, client.ErrPermissionDenied
		})
		cause := (<-ended).cause
		is(t, "the cause", cause, client.ErrLockLost)
		isNot(t, "the cause", cause, client.ErrPermissionDenied)
		equal(t, "the cause", cause.Error(), fmt.Sprintf("%v: lease expired before renewal; the last renewal failed: %v",
			client.ErrLockLost, client.ErrPermissionDenied))
	})
}

// Work under two locks checks only the inner context.
func TestNestedWorkSeesTheLossOfTheOuterLock(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		work := func(ctx context.Context) error {
			m.sleep(5 * time.Second)
			is(t, "the first check after the sleep", ctx.Err(), context.Canceled)
			is(t, "its cause", context.Cause(ctx), client.ErrLockLost)
			return nil
		}
		for _, inner := range []func(context.Context, int64) error{
			func(ctx context.Context, _ int64) error {
				return client.Do(ctx, m, "b", func(ctx context.Context, _ int64) error { return work(ctx) })
			},
			func(ctx context.Context, _ int64) error {
				return client.DoWithLock(ctx, m, "b", "me", time.Minute, work)
			},
			func(ctx context.Context, _ int64) error {
				ctx, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				return client.Do(ctx, m, "b", func(ctx context.Context, _ int64) error { return work(ctx) })
			},
		} {
			is(t, "the outer Do", client.Do(t.Context(), m, "a", inner, client.WithTTL(3*time.Second)), client.ErrLockLost)
		}
	})
}

// sleep suspends the machine for d.
func (m *machine) sleep(d time.Duration) {
	synctest.Wait()
	m.warp.Pause()
	time.Sleep(d)
	m.warp.Wake()
}

// The lock is still held at the first check after the sleep. The work then runs and waits on
// its context, so it must be told before the grant ends.
func TestWorkIsToldInTimeAfterAShortSleep(t *testing.T) {
	const ttl = 30 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		ctx, m := t.Context(), newMachine(c.Client())
		m.onRenew(lostRenewal)
		work := func(ctx context.Context) error {
			end := time.Now().Add(ttl)
			m.sleep(ttl - time.Second)
			<-ctx.Done()
			if late := time.Since(end); late >= 0 {
				return fmt.Errorf("told %v after the end of the grant", late)
			}
			return nil
		}
		for name, err := range map[string]error{
			"Do":          client.Do(ctx, m, "a", func(ctx context.Context, _ int64) error { return work(ctx) }),
			"DoWithLock":  client.DoWithLock(ctx, m, "b", "me", ttl, work),
			"RunWithLock": client.RunWithLock(ctx, m, "c", "me", ttl, ttl/3, work),
		} {
			is(t, name, err, client.ErrLockLost)
			if strings.Contains(fmt.Sprint(err), "told") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestHoldCountsAShortSleep(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := mustHold(t, m, "a") // for 30 s, and renewed after 10
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			time.Sleep(time.Second)
			m.onRenew(nil)
			return m.Renew(ctx, req)
		})
		m.sleep(25 * time.Second)
		equal(t, "what is left", h.Lock().ExpiresAt.Sub(m.Clock().Now()), 5*time.Second)
		time.Sleep(time.Minute)
		equal(t, "Err a minute later", h.Err(), nil)
		equal(t, "Release", h.Release(t.Context()), nil)
	})
}

// A leader that was paused cannot say how long a grant lasts, and must read that. If the read
// fails, the renewal still counts.
func TestRenewalCountsIfItsEndCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		handle := acquired(t, c.Client(), "a", 5*time.Second)
		c.DelayDisk(0, 100*time.Millisecond, 0)
		ctx, cancel := context.WithTimeout(t.Context(), 1060*time.Millisecond)
		defer cancel()
		asked, renewed := time.Now(), make(chan error)
		go func() { renewed <- handle.Renew(ctx, time.Minute) }()
		time.Sleep(10 * time.Millisecond)
		c.Pause(0)
		time.Sleep(time.Second)
		c.Resume(0)
		if err := <-renewed; err != nil {
			t.Fatal(err)
		}
		equal(t, "the end", handle.Lock().ExpiresAt.Sub(asked), time.Minute)
		time.Sleep(50 * time.Second)
		equal(t, "held", handle.IsHeld(), true)
	})
}

// After the sleep, less is left of the grant than the renewer still wants to wait.
func TestRenewerCountsAShortSleep(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		err := client.RunWithLock(t.Context(), m, "a", "me", 30*time.Second, 10*time.Second, func(ctx context.Context) error {
			synctest.Wait() // the renewer has set its timer
			m.sleep(25 * time.Second)
			equal(t, "the first check", ctx.Err(), nil)
			time.Sleep(time.Minute)
			return nil
		})
		equal(t, "RunWithLock", err, nil)
	})
}

// stopsAfterGrant is a client whose process is stopped for a while between a grant and its use.
type stopsAfterGrant struct {
	*testcluster.Client
	stop func()
}

func (c stopsAfterGrant) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := c.Client.Acquire(ctx, req)
	c.Pause()
	c.stop()
	c.Resume()
	return res, err
}

// A holder does not know the cluster's default TTL. Its margin must still cover what its clock
// has lost since the answer, and not only what it will lose in the time that is left.
func TestMarginOfADefaultTTLCoversAStop(t *testing.T) {
	const ttl = 10 * time.Minute
	for _, wait := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			slow := c.Client()
			slow.SkewRate(-500)
			stop := func() { time.Sleep(ttl - 2*time.Second) }
			handle, _ := client.NewLockHandle(stopsAfterGrant{slow, stop}, "a", "holder")
			equal(t, "Acquire", handle.Acquire(t.Context(), 0, wait), nil)
			take(t, c.Client(), "a")
			equal(t, fmt.Sprint("wait ", wait, ": held when another has the lock"), handle.IsHeld(), false)
		})
	}
}

// The time in the queue takes nothing from a grant for the default TTL.
func TestMarginOfADefaultTTLAfterALongWait(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		acquired(t, c.Client(), "a", 10*time.Hour)
		handle, _ := client.NewLockHandle(c.Client(), "a", "next")
		equal(t, "Acquire", handle.Acquire(t.Context(), 0, true), nil)
		time.Sleep(29700*time.Millisecond - time.Nanosecond)
		equal(t, "held a moment before the local end", handle.IsHeld(), true)
		time.Sleep(time.Nanosecond)
		equal(t, "held at the local end", handle.IsHeld(), false)
	})
}

// Do has returned long before the outage ends. Its grant must not stay for the rest of its TTL.
func TestFailedReleaseGoesOnInTheBackground(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRelease(lostRelease)
		_ = client.Do(t.Context(), m, "a", func(context.Context, int64) error { return nil }, client.WithTTL(time.Hour))
		time.Sleep(time.Minute)
		m.mend()
		time.Sleep(6 * time.Second)
		isFree(t, m, "a")
	})
}

// The caller of DoWithLock or RunWithLock has no handle, so it cannot repeat the release.
func TestEachWayRepeatsAFailedRelease(t *testing.T) {
	eachWay(t, func(t *testing.T, m *machine, with func(context.Context, func(context.Context) error) error) {
		m.onRelease(lostRelease)
		succeeds(t, with(t.Context(), func(context.Context) error { return nil }))
		m.mendAndDrain()
		isFree(t, m, "a")
	})
}

// A failed Release ends the lease before it expires. What a late renewal has won must still go.
func TestLateRenewalIsReleasedAfterAFailedRelease(t *testing.T) {
	withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			must[*client.RenewResult](t)(m.RaftLockClient.Renew(ctx, req))
			return nil, unknown(client.ErrUnavailable)
		})
		m.onRelease(lostRelease)
		is(t, "Renew", h.Renew(t.Context(), 24*time.Hour), client.ErrOutcomeUnknown)
		is(t, "Close", h.Close(t.Context()), client.ErrOutcomeUnknown)
		m.mend()
		time.Sleep(2 * time.Hour)
		isFree(t, m, "a")
	})
}

// A mock would fail its test at a call that it does not expect.
func TestHandleDoesNotRepeatTheReleaseOfAMock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(nil)
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1}}, nil
		})
		handle := acquired(t, m, "a", time.Hour)
		m.onRelease(func(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
			return nil, client.ErrUnavailable
		})
		is(t, "the release", handle.Release(t.Context()), client.ErrUnavailable)
		time.Sleep(time.Minute)
		_, _, releases := m.calls()
		equal(t, "the releases", releases, 1)
	})
}

func TestReleaseInTheBackgroundEndsWithTheClient(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		held := must[*client.Held](t)(client.Hold(t.Context(), m, "a"))
		m.onRelease(lostRelease)
		is(t, "the release", held.Release(held.Context()), client.ErrOutcomeUnknown)
		is(t, "closing", m.Close(), nil)
		m.mend()
		time.Sleep(time.Minute)
		_, _, releases := m.calls()
		equal(t, "the releases", releases, 2)
	})
}

// The outage that hid the answer of a renewal also fails the release of what it has won.
// The handle repeats that release, for a day at most.
func TestReleaseOfALateRenewalIsRepeated(t *testing.T) {
	for _, outage := range []time.Duration{20 * time.Second, 2 * time.Minute, 25 * time.Hour} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			handle := acquired(t, m, "a", time.Second)
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				_, _ = m.RaftLockClient.Renew(ctx, req)
				return brokenRenewal(ctx, req)
			})
			m.onRelease(lostRelease)
			is(t, "the renewal", handle.Renew(t.Context(), time.Minute), client.ErrOutcomeUnknown)
			time.Sleep(outage)
			m.mend()
			_, _, before := m.calls()
			time.Sleep(10 * time.Second)
			_, _, after := m.calls()
			equal(t, "a release after the outage", after > before, outage < 24*time.Hour)
			is(t, "the next Acquire", handle.Acquire(t.Context(), time.Second, false), nil)
		})
	}
}
