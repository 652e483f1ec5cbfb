package blackbox_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// renewals notes what a holder asks for.
type renewals struct {
	client.Client
	count, ttl atomic.Int64
}

func (r *renewals) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	r.count.Add(1)
	r.ttl.Store(int64(req.NewTTL))
	return r.Client.Renew(ctx, req)
}

// perTTL returns the TTL of the renewals, and how many of them come in that time.
func (r *renewals) perTTL() (time.Duration, int64) {
	time.Sleep(time.Minute)
	ttl, before := time.Duration(r.ttl.Load()), r.count.Load()
	time.Sleep(10 * ttl)
	return ttl, (r.count.Load() - before + 5) / 10
}

func TestLeadersTTLFitsItsCluster(t *testing.T) {
	for name, c := range map[string]struct {
		limits raftlock.Limits
		opts   []client.HoldOption
		want   time.Duration
	}{
		"the default":          {want: 10 * time.Second},
		"a high MinTTL":        {limits: raftlock.Limits{MinTTL: 20 * time.Second}, want: 20 * time.Second},
		"a low MaxTTL":         {limits: raftlock.Limits{MaxTTL: 5 * time.Second, DefaultTTL: 4 * time.Second}, want: 4 * time.Second},
		"DefaultTTL as it was": {limits: raftlock.Limits{DefaultTTL: 30 * time.Second}, want: 10 * time.Second},
		"a raised DefaultTTL":  {limits: raftlock.Limits{DefaultTTL: time.Hour}, want: 10 * time.Second},
		"LeaderTTL":            {limits: raftlock.Limits{DefaultTTL: time.Hour, LeaderTTL: 15 * time.Second}, want: 15 * time.Second},
		"WithTTL":              {raftlock.Limits{DefaultTTL: time.Hour}, []client.HoldOption{client.WithTTL(7 * time.Second)}, 7 * time.Second},
	} {
		for _, kind := range []string{"in process", "hidden", "remote"} {
			synctest.Test(t, func(t *testing.T) {
				cluster := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(c.limits))
				seen := &renewals{Client: cluster.Node(cluster.Leader()).Client()}
				if kind == "hidden" {
					seen.Client = wrappers.Hide(seen.Client)
				} else if kind == "remote" {
					seen.Client = cluster.Dial(cluster.ClientConfig())
				}
				err := client.Lead(t.Context(), seen, "a", func(ctx context.Context, _ int64) error {
					if left := time.Until(info(t, seen, "a").ExpiresAt); kind != "remote" && left.Round(time.Second) != c.want {
						t.Errorf("%s, %s: the grant lasts %v", name, kind, left)
					}
					if ttl, count := seen.perTTL(); ttl != c.want || count != 5 || ctx.Err() != nil {
						t.Errorf("%s, %s: %d renewals in each TTL of %v; %v", name, kind, count, ttl, context.Cause(ctx))
					}
					return nil
				}, c.opts...)
				equal(t, name+", "+kind, err, nil)
			})
		}
	}
}

func TestLeadersTTLGrowsWithTheElectionTimeout(t *testing.T) {
	for ticks, want := range map[int]time.Duration{5: 10 * time.Second, 10: 10 * time.Second, 20: 20 * time.Second, 200: 30 * time.Second} {
		equal(t, "the TTL", raftlock.Config{ElectionTicks: ticks}.WithDefaults().WithDefaults().Limits.LeaderTTL, want)
	}
}

func TestJobKeepsItsTTLButALeaderInsideItDoesNot(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		ctx, stop := context.WithCancel(t.Context())
		ofJob, ofLeader := &renewals{Client: c.Client()}, &renewals{Client: c.Client()}
		_ = schedule.Run(ctx, ofJob, "job", "@every 1s", func(ctx context.Context, _ time.Time, _ int64) error {
			defer stop()
			if ttl, count := ofJob.perTTL(); ttl != 30*time.Second || count != 3 {
				t.Errorf("the job renews %d times in each TTL of %v", count, ttl)
			}
			return client.Lead(ctx, ofLeader, "a", func(context.Context, int64) error {
				ttl, _ := ofLeader.perTTL()
				equal(t, "the leader's TTL", ttl, 10*time.Second)
				return nil
			})
		})
	})
}
