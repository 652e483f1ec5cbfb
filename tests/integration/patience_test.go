package integration_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// longOutage outlasts the retries of each kind of client.
const longOutage = 45 * time.Second

func splitAll(c *testcluster.Cluster) { c.Partition([]int{0}, []int{1}, []int{2}) }

func TestCallsThatPromiseToWaitOutlastAnOutage(t *testing.T) {
	eachPlaceIdling(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		ctx, idle := t.Context(), func(context.Context) error { return nil }
		endless, limited, brief := mutex.New(cl), mutex.New(cl, mutex.WithWait(time.Hour)), mutex.New(cl, mutex.WithWait(40*time.Second))
		splitAll(c)
		time.Sleep(3 * time.Second) // no call reaches a queue
		begun := time.Now()
		var calls sync.WaitGroup
		for name, call := range map[string]func(name string) error{
			"mutex":       func(name string) error { return endless.Do(ctx, name, noWork) },
			"WithWait":    func(name string) error { return limited.Do(ctx, name, noWork) },
			"RunWithLock": func(name string) error { return client.RunWithLock(ctx, cl, name, "a", time.Minute, time.Second, idle) },
		} {
			calls.Go(func() {
				if err := call(name); err != nil {
					t.Errorf("%s, after %v: %v", name, time.Since(begun), err)
				}
			})
		}
		calls.Go(func() {
			if err := brief.Do(ctx, "brief", noWork); !errors.Is(err, client.ErrTimeout) || time.Since(begun) < 40*time.Second {
				t.Errorf("a wait of 40s ends after %v: %v", time.Since(begun), err)
			}
		})
		calls.Go(func() {
			if _, err := endless.TryLock(ctx, "try"); err == nil || time.Since(begun) >= longOutage {
				t.Error("TryLock has waited")
			}
		})
		time.Sleep(longOutage)
		c.Heal()
		calls.Wait()
		if err := endless.Lock(ctx, "\x00"); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("an invalid name: %v", err)
		}
		if err := errors.Join(endless.Close(ctx), limited.Close(ctx), brief.Close(ctx)); err != nil {
			t.Error(err)
		}
	})
}

func TestOnlyALessPatientPolicyEndsAWaitInAnOutage(t *testing.T) {
	for _, retries := range []int{1, 4} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			policy := client.DefaultRetryPolicy()
			policy.MaxRetries = retries
			cl := remote(t, c, nil, 0, 1, 2)
			cl.SetRetryPolicy(policy)
			held, err := client.Hold(t.Context(), c.Client(), "busy", client.WithTTL(longTTL))
			if err != nil {
				t.Fatal(err)
			}
			handle, _ := client.NewLockHandle(cl, "free", "a")
			queued, waiting := make(chan error, 1), make(chan error, 1)
			go func() { queued <- client.Do(t.Context(), cl, "busy", noWork) }()
			time.Sleep(time.Second)
			for i := range 3 {
				c.Crash(i)
			}
			go func() { waiting <- handle.Acquire(t.Context(), time.Minute, true) }()
			time.Sleep(longOutage)
			for i := range 3 {
				c.Restart(i)
			}
			_ = held.Release(t.Context())
			if do, acquire := <-queued, <-waiting; (do == nil) != (retries > 3) || (acquire == nil) != (retries > 3) {
				t.Errorf("with %d retries, Do returns %v, and a handle %v", retries, do, acquire)
			}
			_ = handle.Close(t.Context())
		}, testcluster.WithGRPC())
	}
}

// The leader keeps the request in its log, and commits it when the outage is over.
func TestRequestThatTimesOutLeavesNoLockAfterALongOutage(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		cl := c.Node(leader).Client()
		c.Isolate(leader)
		c.Crash((leader + 1) % 3) // so only the longest log can win
		if err := client.Do(t.Context(), cl, "a", noWork, client.WithWait(time.Second)); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Fatal(err)
		}
		time.Sleep(2 * longOutage)
		c.Heal()
		time.Sleep(2 * time.Second)
		wantFree(t, cl, "a")
	})
}

func TestStatusAfterDoCountsNoLock(t *testing.T) {
	for _, p := range allPlaces(t) {
		runAt(t, p, func(t *testing.T, _ *testcluster.Cluster, cl client.Client) {
			timeOfDo(t, cl, "a")
			if status, err := cl.GetStatus(t.Context(), &client.GetStatusRequest{}); err != nil || status.LockStats != nil && status.LockStats.ActiveLocksCount != 0 {
				t.Errorf("the status has %+v: %v", status, err)
			}
		})
	}
}

func TestFaultAfterDoLosesNoRelease(t *testing.T) {
	faults := []func(c *testcluster.Cluster, leader int){
		(*testcluster.Cluster).Crash, (*testcluster.Cluster).Isolate, (*testcluster.Cluster).Pause, (*testcluster.Cluster).LoseUnsynced,
		func(c *testcluster.Cluster, leader int) { c.Cut(leader, testcluster.Everyone) },
	}
	for i, fault := range faults {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			for _, p := range placesNamed(t, "leader", "remote, leader", joinLeader) {
				runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
					leader := c.Leader()
					timeOfDo(t, cl, "a")
					fault(c, leader)
					time.Sleep(10 * election)
					wantFree(t, c.ClientOn((leader+1)%3), "a")
				})
			}
		})
	}
}
