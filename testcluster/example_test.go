package testcluster_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A crash: a holder keeps its lock when the cluster's leader dies.
func Example_crash() {
	runAsTest(func(t *testing.T) { // in your code: func TestCrash(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			cluster := testcluster.New(t, 3)
			held, err := client.Hold(t.Context(), cluster.Client(), "invoices")
			if err != nil {
				t.Fatal(err)
			}
			defer held.Release(t.Context())
			cluster.CrashLeader()
			time.Sleep(time.Minute) // virtual time
			if held.Err() != nil {
				t.Error("the lock is lost")
			}
		})
	})
	// Output: PASS
}

// A cut: a holder loses its network. It is told to stop before another machine gets the lock.
func Example_cut() {
	runAsTest(func(t *testing.T) { // in your code: func TestCut(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			cluster := testcluster.New(t, 3)
			first, second := cluster.Client(), cluster.Client() // two machines
			held, err := client.Hold(t.Context(), first, "invoices")
			if err != nil {
				t.Fatal(err)
			}
			defer held.Release(t.Context())

			first.Cut()
			err = client.Do(t.Context(), second, "invoices", func(_ context.Context, token int64) error {
				if !errors.Is(held.Err(), client.ErrLockLost) {
					t.Error("the first machine still believes that it holds the lock")
				}
				if token <= held.Token() {
					t.Errorf("token %d follows token %d", token, held.Token())
				}
				return nil
			}, client.WithWait(time.Minute)) // the TTL is 30 s
			if err != nil {
				t.Error(err)
			}
		})
	})
	// Output: PASS
}

// A deployment: a rolling update replaces all instances of a service. A worker outside the
// service keeps its lock, although no voter is left that has granted it.
func Example_deployment() {
	runAsTest(func(t *testing.T) { // in your code: func TestRollout(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			service := testcluster.Deploy(t, 3)
			held, err := client.Hold(t.Context(), service.Dial(), "invoices")
			if err != nil {
				t.Fatal(err)
			}
			defer held.Release(t.Context())

			for _, old := range service.Instances() {
				service.Replace(old)
			}
			for _, instance := range service.Instances() {
				lock, err := instance.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "invoices"})
				if err != nil || lock.Version != held.Token() {
					t.Errorf("%s sees the lock as %+v: %v", instance.Name(), lock, err)
				}
			}
			if held.Err() != nil {
				t.Error("the lock is lost")
			}
		})
	})
	// Output: PASS
}
