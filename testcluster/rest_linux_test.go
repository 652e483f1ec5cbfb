package testcluster_test

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// inBubbles runs a test on clusters of three in bubbles, one for each round.
// synctest knows tests only, so that each round is one.
func inBubbles(b *testing.B, round func(t *testing.T, c *testcluster.Cluster), opts ...testcluster.Option) {
	b.Helper()
	b.ReportAllocs()
	before := cpuTime(b)
	for b.Loop() {
		ok := testing.RunTests(func(string, string) (bool, error) { return true, nil }, []testing.InternalTest{{
			Name: "round", F: func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { round(t, testcluster.New(t, 3, opts...)) })
			},
		}})
		if !ok {
			b.Fatal("the round has failed")
		}
	}
	b.ReportMetric((cpuTime(b)-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
}

// cpuTime is the processor time that this process has used.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkTenMinuteTTL is a cluster of three in a bubble, from New to its end, in
// which a caller waits until a lock of ten minutes has run out. The leader crashes
// at the start, and stays down.
func BenchmarkTenMinuteTTL(b *testing.B) {
	inBubbles(b, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		for _, owner := range []string{"one", "two"} {
			req := &client.AcquireRequest{LockID: "a", ClientID: owner, TTL: 10 * time.Minute, Wait: true, WaitTimeout: time.Hour}
			if _, err := cl.Acquire(t.Context(), req); err != nil {
				t.Fatal(err)
			}
			if owner == "one" {
				c.CrashLeader()
			}
		}
	})
}

// BenchmarkIdleHour is a cluster of three in a bubble that nobody uses for an hour.
func BenchmarkIdleHour(b *testing.B) {
	inBubbles(b, func(*testing.T, *testcluster.Cluster) { time.Sleep(time.Hour) })
}

// BenchmarkHeldHour is the same with a remote client that holds a lock with the default TTL.
func BenchmarkHeldHour(b *testing.B) {
	inBubbles(b, func(t *testing.T, c *testcluster.Cluster) {
		err := client.Do(t.Context(), c.Dial(c.ClientConfig()), "a", func(context.Context, int64) error {
			time.Sleep(time.Hour)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}, testcluster.WithGRPC())
}
