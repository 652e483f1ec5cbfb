package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// followers make a client that is not the leader's, and a way to cut it off from the quorum.
var followers = map[string]func(*testing.T) (_ client.RaftLockClient, cut func()){
	"in process": func(t *testing.T) (client.RaftLockClient, func()) {
		c := testcluster.New(t, 3)
		follower := (c.Leader() + 1) % 3
		return c.Node(follower).Client(), func() { c.Isolate(follower) }
	},
	"remote": func(t *testing.T) (client.RaftLockClient, func()) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		return c.Dial(c.ClientConfig()), func() { c.Partition([]int{0}, []int{1}, []int{2}) }
	},
	"Join": func(t *testing.T) (client.RaftLockClient, func()) {
		d := testcluster.Deploy(t, 3)
		voters := d.Settle()
		if voters[0].Node().IsLeader() {
			voters = voters[1:]
		}
		return voters[0].Client(), func() { d.Partition(voters[0]) }
	},
}

func TestErrorTellsHowAWaitEnded(t *testing.T) {
	const never, cancelled = time.Hour, `^did not get lock "a": context canceled$`
	waits := []struct {
		name         string
		outage, held bool
		cancelAfter  time.Duration
		text         string
		is           []error
	}{
		{"cancel", false, false, 300 * time.Millisecond, cancelled, []error{context.Canceled, client.ErrUnavailable, client.ErrOutcomeUnknown}},
		{"cancel after the answer", false, true, 2900 * time.Millisecond, cancelled, []error{context.Canceled, client.ErrTimeout}},
		{"deadline", false, true, never, `within 3s: held by \S+$`, []error{context.DeadlineExceeded, client.ErrTimeout}},
		{"deadline in an outage", true, false, never, `within 3s: (no answer from the cluster|the cluster has no leader)(: no leader .*)?$`, []error{context.DeadlineExceeded, client.ErrTimeout}},
		{"cancel in an outage", true, false, time.Second, cancelled, []error{context.Canceled, client.ErrUnavailable}},
	}
	for name, follower := range followers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks, cut := follower(t)
				must[*client.AcquireResult](t)(locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "other", TTL: time.Hour}))
				for _, w := range waits {
					if w.outage {
						cut()
					}
					for _, opts := range [][]client.HoldOption{nil, {client.WithWait(time.Minute)}} {
						ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
						time.AfterFunc(w.cancelAfter, cancel)
						_, err := client.Hold(ctx, locks, "a", opts...)
						for _, target := range w.is {
							is(t, w.name, err, target)
						}
						if held := errors.Is(err, client.ErrLockHeld); held != w.held || !regexp.MustCompile(w.text).MatchString(err.Error()) {
							t.Errorf("%s: got %q; it is ErrLockHeld: %v", w.name, err, held)
						}
					}
				}
			})
		})
	}
}

func TestErrorOfARemoteClientTellsWhyItWasRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		c.Crash(0)
		_, err := client.Hold(t.Context(), c.Dial(c.ClientConfig()), "a", client.WithWait(2*time.Second))
		if want := "no answer from the cluster: " + c.ClientConfig().Endpoints[0] + ": "; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	})
}
