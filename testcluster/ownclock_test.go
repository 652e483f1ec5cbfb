package testcluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// suspend lets a client's machine sleep for d.
func suspend(cl *testcluster.Client, d time.Duration) {
	cl.Pause()
	time.Sleep(d)
	cl.Wake()
}

// A machine that wakes up knows the date, although its monotonic clock has stood still.
func TestOnceAfterASuspend(t *testing.T) {
	eachMachine(t, func(t *testing.T, _ *testcluster.Cluster, cl, other *testcluster.Client) {
		suspend(cl, 2*time.Hour)
		for i, host := range []*testcluster.Client{cl, other} {
			ran, err := client.Once(t.Context(), host, "job", time.Hour, func(context.Context, int64) error { return nil })
			if err != nil || ran != (i == 0) {
				t.Errorf("call %d: ran is %v, error %v", i, ran, err)
			}
		}
	})
}
