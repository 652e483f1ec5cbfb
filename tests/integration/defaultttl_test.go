package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// A holdingCall calls work once, under a lock that it names after name. It returns when ctx has ended, or sooner.
type holdingCall func(ctx context.Context, cl client.Client, name string, work func(lock string))

func doWith(opts ...client.HoldOption) holdingCall {
	return func(ctx context.Context, cl client.Client, name string, work func(string)) {
		_ = client.Do(ctx, cl, name, func(context.Context, int64) error { work(name); return nil }, opts...)
	}
}

func doSet(ctx context.Context, cl client.Client, name string, work func(string)) {
	doWith(client.And(name+"/2"))(ctx, cl, name, work)
}

func doHidden(ctx context.Context, cl client.Client, name string, work func(string)) {
	doWith()(ctx, wrappers.Hide(cl), name, work)
}

func runOnce(ctx context.Context, cl client.Client, name string, work func(string)) {
	_, _ = client.Once(ctx, cl, name, time.Hour, func(context.Context, int64) error { work(name); return nil })
}

func runJob(ctx context.Context, cl client.Client, name string, work func(string)) {
	_ = schedule.Run(ctx, cl, name, "@every 1s", func(context.Context, time.Time, int64) error { work(name); return nil })
}

func lockMutex(ctx context.Context, cl client.Client, name string, work func(string)) {
	set := mutex.New(cl)
	defer set.Close(context.WithoutCancel(ctx))
	_ = set.Do(ctx, name, func(context.Context, int64) error { work(name); return nil })
}

func spreadItem(ctx context.Context, cl client.Client, name string, work func(string)) {
	_ = group.Spread(ctx, cl, name, []string{"item"}, func(_ context.Context, item string, _ int64) error {
		work(grouprecord.ItemLock(name, item))
		return nil
	})
}

func runElection(ctx context.Context, cl client.Client, name string, work func(string)) {
	_ = group.NewElection(cl, name).Run(ctx, func(context.Context, int64) error { work(name); return nil })
}

// checkTTL checks a call's grant, and its first renewal. The cluster's state tells both.
func checkTTL(t *testing.T, c *testcluster.Cluster, cl client.Client, name string, call holdingCall, want time.Duration) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 3*want+time.Minute)
	defer stop()
	var granted, longest time.Duration
	call(ctx, cl, name, func(lock string) {
		defer stop()
		left := func() time.Duration { return time.Until(look(t, c.ClientOn(c.Leader()), lock).ExpiresAt) }
		granted = left()
		for range 8 {
			time.Sleep(want / 16)
			longest = max(longest, left())
		}
	})
	if fits := func(d time.Duration) bool { return d > want*15/16-late && d <= want+late }; !fits(granted) || !fits(longest) {
		t.Errorf("%s: the grant lasts %v, and up to %v later on; want %v", name, granted, longest, want)
	}
}

func TestDefaultTTLsFollowALowerSetting(t *testing.T) {
	const lower = 2 * time.Second
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		for i, call := range []holdingCall{doWith(), doSet, doHidden, runOnce, runJob, lockMutex, spreadItem, runElection} {
			checkTTL(t, c, cl, fmt.Sprint("call", i), call, lower)
		}
		checkTTL(t, c, cl, "chosen", doWith(client.WithTTL(2*lower), client.WithDefaultTTL(time.Second)), 2*lower)
	}, testcluster.WithLimits(raftlock.Limits{DefaultTTL: lower}))
}

// A short program has no earlier answer that could tell it the setting.
func TestFirstCallOfARemoteClientFollowsALowerDefaultTTL(t *testing.T) {
	const lower = 2 * time.Second
	for _, limits := range []raftlock.Limits{{DefaultTTL: lower}, {DefaultTTL: lower, MaxTTL: lower}} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			for member := range 3 {
				checkTTL(t, c, remote(t, c, nil, member), name(member), doWith(), lower)
			}
		}, testcluster.WithGRPC(), testcluster.WithLimits(limits))
	}
}

func TestElectionFollowsLeaderTTLButSpreadDoesNot(t *testing.T) {
	for _, ttl := range []time.Duration{3 * time.Second, 30 * time.Second, time.Minute} {
		bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
			for kind, cl := range map[string]client.Client{"local": c.ClientOn(c.Leader()), "remote": remote(t, c, nil, 0)} {
				checkTTL(t, c, cl, kind+"-group", spreadItem, 10*time.Second)
				checkTTL(t, c, cl, kind+"-election", runElection, ttl)
			}
		}, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{LeaderTTL: ttl, DefaultTTL: max(ttl, 30*time.Second)}))
	}
}

func TestDefaultTTLsDoNotFollowARaisedSetting(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		for kind, cl := range map[string]client.Client{"local": c.ClientOn(c.Leader()), "remote": remote(t, c, nil, 0)} {
			for i, call := range []holdingCall{doWith(), runOnce, runJob, lockMutex} {
				checkTTL(t, c, cl, fmt.Sprint(kind, i), call, 30*time.Second)
			}
			checkTTL(t, c, cl, kind+"-group", spreadItem, 10*time.Second)
			checkTTL(t, c, cl, kind+"-election", runElection, 10*time.Second)
		}
	}, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: time.Hour}))
}
