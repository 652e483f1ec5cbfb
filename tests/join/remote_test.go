package join

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// holdsRemotely has a remote program hold a lock. Its result checks that the lock outlasts another TTL.
func holdsRemotely(t *testing.T, d *testcluster.Deployment, ttl time.Duration) (verify func()) {
	held, err := client.Hold(t.Context(), d.Dial(), "remote", client.WithTTL(ttl))
	check(t, err)
	return func() {
		t.Helper()
		time.Sleep(ttl)
		check(t, errors.Join(held.Err(), held.Release(t.Context())))
	}
}

func TestRemoteHolderOutlastsAllInstancesBetweenTwoRenewals(t *testing.T) {
	for _, c := range []struct {
		ttl       time.Duration
		old, next int
	}{
		{10 * time.Second, 3, 3}, {10 * time.Second, 1, 3}, {30 * time.Second, 3, 3},
		{40 * time.Second, 1, 1}, // the old one stays a second voter for half of LeaveTimeout
	} {
		t.Run(fmt.Sprintf("ttl=%v,old=%d,new=%d", c.ttl, c.old, c.next), func(t *testing.T) {
			ephemeral(t, c.old, func(t *testing.T, d *testcluster.Deployment) {
				d.CacheDNS(2 * c.ttl)
				verify, old, begun := holdsRemotely(t, d, c.ttl), d.Instances(), time.Now()
				startEphemeral(d, c.next)
				if d.Stop(old...); time.Since(begun) > c.ttl/3 {
					t.Errorf("the replacement took %v, so a renewal came in between", time.Since(begun))
				}
				verify()
			})
		})
	}
}

func TestRemoteScheduleEndsAfterANewFounding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		remote := d.Dial()
		_, err := remote.GetLocks(ctx, &client.GetLocksRequest{})
		check(t, err)
		time.Sleep(time.Second)
		d.Kill(d.Instances()...)
		start(d, 2)
		check(t, d.InitExpect(0, 2))
		begun := time.Now()
		err = schedule.Run(ctx, remote, "report", "@every 2s", func(context.Context, time.Time, int64) error { return nil })
		if !errors.Is(err, client.ErrClusterReplaced) || !errors.Is(err, client.ErrUnavailable) || time.Since(begun) < time.Minute {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}
