package join

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// These tests bound what a fault of the leader costs the callers in its own process.
// The bounds are in virtual time, with the default timing.

const (
	// handOver is how long a hanging disk delays calls: two election timeouts, and a transfer.
	handOver = 1200 * time.Millisecond
	// catchUp is how long a former leader takes to serve after its fault: two heartbeats.
	catchUp        = 200 * time.Millisecond
	requestTimeout = 30 * time.Second
)

// leaderCalls is a deployment, and the calls that the leader's own process makes.
type leaderCalls struct {
	*testcluster.Deployment
	t          *testing.T
	leader     *testcluster.Instance
	own, other client.Client

	mu    sync.Mutex
	ended map[string]error
}

func atLeader(t *testing.T, test func(*testing.T, *leaderCalls)) {
	deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		all := byRole(d)
		time.Sleep(time.Second) // all clients have their connections
		test(t, &leaderCalls{Deployment: d, t: t, leader: all[leader], own: all[leader].Client(), other: all[follower].Client()})
		mendAll(d)
	})
}

func mendAll(d *testcluster.Deployment) {
	d.Heal()
	for _, i := range d.Instances() {
		d.MendDisk(i)
		d.Resume(i)
	}
}

func (l *leaderCalls) cutOff() { l.Partition(l.leader) }
func (l *leaderCalls) pause()  { l.Pause(l.leader) }
func (l *leaderCalls) hang()   { l.HangDisk(l.leader) }

func (l *leaderCalls) hangAll() {
	for _, i := range l.Instances() {
		l.HangDisk(i)
	}
}

// write starts an Acquire, a Renew and a Release. The fault strikes while they are on their way to the disk.
func (l *leaderCalls) write(ctx context.Context, fault func()) {
	renewed, released := clustertest.Hold(l.t, l.own, "renewed", "me"), clustertest.Hold(l.t, l.own, "released", "me")
	for _, i := range l.Instances() {
		l.DelayDisk(i, time.Millisecond, 0)
	}
	l.ended = map[string]error{}
	// A write that has begun does not hang. So this one goes first, and the others wait behind it.
	clustertest.Waiting(l.t.Context(), l.own, client.AcquireRequest{LockID: "first", ClientID: "me"})
	go call(ctx, l, "Acquire", l.own.Acquire, &client.AcquireRequest{LockID: "acquired", ClientID: "me", RequestID: "r", TTL: time.Hour})
	go call(ctx, l, "Renew", l.own.Renew, &client.RenewRequest{LockID: "renewed", ClientID: "me", Version: renewed.Version, NewTTL: 2 * time.Hour})
	go call(ctx, l, "Release", l.own.Release, clustertest.ReleaseOf(released))
	synctest.Wait()
	fault()
}

func call[Q, R any](ctx context.Context, l *leaderCalls, name string, method func(context.Context, Q) (R, error), req Q) {
	_, err := method(ctx, req)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended[name] = err
}

// wantWrites checks after d that all calls of write have ended with want.
func (l *leaderCalls) wantWrites(d time.Duration, want error) {
	l.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range []string{"Acquire", "Renew", "Release"} {
		if err, ended := l.ended[name]; !ended || !errors.Is(err, want) {
			l.t.Errorf("%s after %v: ended %t with %v, want %v", name, d, ended, err, want)
		}
	}
}

// checkOutcomes ends the faults. A failed call of write may then take effect only if its error allows that.
func (l *leaderCalls) checkOutcomes() {
	l.t.Helper()
	mendAll(l.Deployment)
	l.Settle()
	acquired, err := l.other.GetLockInfo(l.t.Context(), &client.GetLockInfoRequest{LockID: "acquired"})
	applied := map[string]bool{
		"Acquire": err == nil && acquired.OwnerID != "",
		"Renew":   time.Until(clustertest.Look(l.t, l.other, "renewed").ExpiresAt) > 90*time.Minute,
		"Release": clustertest.Look(l.t, l.other, "released").OwnerID == "",
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, err := range l.ended {
		if applied[name] && !errors.Is(err, client.ErrOutcomeUnknown) {
			l.t.Errorf("%s was applied after %v", name, err)
		}
	}
}

// wait queues behind a holder at another instance.
func (l *leaderCalls) wait() (ahead *client.Lock, waiter <-chan clustertest.Outcome) {
	ahead = clustertest.Hold(l.t, l.other, "queue", "other")
	waiter = clustertest.Waiting(l.t.Context(), l.own, client.AcquireRequest{LockID: "queue", ClientID: "me", RequestID: "r", TTL: time.Hour})
	time.Sleep(900 * time.Millisecond)
	return ahead, waiter
}

func TestHangingDiskCostsTheLeadersCallersOneHandOver(t *testing.T) {
	atLeader(t, func(t *testing.T, l *leaderCalls) {
		held, err := client.Hold(t.Context(), l.own, "held", client.WithTTL(3*time.Second))
		check(t, err)
		ahead, waiter := l.wait()
		l.write(t.Context(), l.hang)
		l.wantWrites(handOver, nil)
		clustertest.Give(t, l.other, ahead)
		clustertest.Granted(t, waiter, clustertest.Late)
		for range 8 { // the disk still hangs
			begun := time.Now()
			clustertest.Give(t, l.own, clustertest.Hold(t, l.own, "later", "me"))
			clustertest.Within(t, "a later lock", time.Since(begun), 0, clustertest.Late)
			time.Sleep(time.Second)
		}
		check(t, held.Err())
		check(t, held.Release(t.Context()))
	})
}

func TestLeadersCallersGoOnAsSoonAsItIsBack(t *testing.T) {
	for name, row := range map[string]struct {
		fault      func(*leaderCalls)
		lasts, ttl time.Duration
	}{
		"cut off":                         {(*leaderCalls).cutOff, 2 * time.Second, 9 * time.Second},
		"cut off until connections break": {(*leaderCalls).cutOff, 8 * time.Second, 12 * time.Second},
		"paused":                          {(*leaderCalls).pause, 2 * time.Second, 9 * time.Second},
		"paused until the others give up": {(*leaderCalls).pause, 8 * time.Second, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			atLeader(t, func(t *testing.T, l *leaderCalls) {
				successor := l.Settle()[follower].Node()
				held, err := client.Hold(t.Context(), l.own, "held", client.WithTTL(row.ttl))
				check(t, err)
				ahead, waiter := l.wait()
				l.write(t.Context(), func() { row.fault(l) })
				time.Sleep(row.lasts)
				_, err = successor.Members(t.Context()) // waits for a leader, if votes were split
				check(t, err)
				mendAll(l.Deployment)
				l.wantWrites(catchUp, nil)
				clustertest.Give(t, l.other, ahead)
				clustertest.Granted(t, waiter, clustertest.Late)
				time.Sleep(row.ttl - row.lasts)
				check(t, held.Err())
				check(t, held.Release(t.Context()))
			})
		})
	}
}

func TestLeadersCallsEndInTimeWithoutAMajority(t *testing.T) {
	for name, fault := range map[string]func(*leaderCalls){"cut off": (*leaderCalls).cutOff, "all disks hang": (*leaderCalls).hangAll} {
		t.Run(name+"/deadline", func(t *testing.T) {
			atLeader(t, func(t *testing.T, l *leaderCalls) {
				l.write(clustertest.Limit(t, 300*time.Millisecond), func() { fault(l) })
				l.wantWrites(300*time.Millisecond, context.DeadlineExceeded)
				l.checkOutcomes()
			})
		})
		t.Run(name+"/no deadline", func(t *testing.T) {
			atLeader(t, func(t *testing.T, l *leaderCalls) {
				l.write(context.Background(), func() { fault(l) })
				l.wantWrites(requestTimeout, client.ErrTimeout)
				l.checkOutcomes()
			})
		})
		t.Run(name+"/cancelled", func(t *testing.T) {
			atLeader(t, func(t *testing.T, l *leaderCalls) {
				ctx, cancel := context.WithCancel(t.Context())
				l.write(ctx, func() { fault(l) })
				cancel()
				l.wantWrites(0, context.Canceled)
				time.Sleep(2 * time.Second)
				mendAll(l.Deployment)
				l.Settle()
				time.Sleep(time.Second)
				clustertest.Hold(t, l.other, "acquired", "other") // the cancelled call has left no grant
			})
		})
	}
}

func TestHoldOfALeaderThatIsCutOffEndsBeforeTheNextGrant(t *testing.T) {
	atLeader(t, func(t *testing.T, l *leaderCalls) {
		held, err := client.Hold(t.Context(), l.own, "held", client.WithTTL(3*time.Second))
		check(t, err)
		next := clustertest.Waiting(t.Context(), l.other, client.AcquireRequest{LockID: "held", ClientID: "next", RequestID: "r"})
		l.cutOff()
		time.Sleep(2900 * time.Millisecond)
		check(t, held.Err())
		time.Sleep(99 * time.Millisecond)
		if clustertest.StillWaits(t, next); !errors.Is(held.Err(), client.ErrLockLost) {
			t.Errorf("the hold at the end of its TTL: %v", held.Err())
		}
		clustertest.Granted(t, next, requestTimeout)
	})
}

// An HTTP client turns to an instance that has made no call yet just when another is silent.
func TestFirstCallAvoidsAFrozenFollower(t *testing.T) {
	for frozen := range 2 {
		deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
			first := byRole(d)[leader] // it is the first voter, and hands over
			d.Pause(first)
			time.Sleep(2 * time.Second)
			d.Resume(first)
			time.Sleep(5 * time.Second)
			current := byRole(d)[leader]
			followers := slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return i == current })
			d.Pause(followers[frozen])
			defer mendAll(d)
			for n, i := range []*testcluster.Instance{current, followers[1-frozen]} {
				begun := time.Now()
				clustertest.Hold(t, i.Client(), fmt.Sprint(n), "me")
				if took := time.Since(begun); took > catchUp {
					t.Errorf("the first call of instance %d took %v", n, took)
				}
			}
		})
	}
}
