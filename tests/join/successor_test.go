package join

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// leaders knows who works under one lock. The work of a killed or frozen process does not count.
type leaders struct {
	t     *testing.T
	mu    sync.Mutex
	terms map[context.Context]*testcluster.Instance
	dead  map[*testcluster.Instance]bool
	token int64
	began int
}

func newLeaders(t *testing.T) *leaders {
	return &leaders{t: t, terms: map[context.Context]*testcluster.Instance{}, dead: map[*testcluster.Instance]bool{}}
}

func (l *leaders) work(i *testcluster.Instance) func(context.Context, int64) error {
	return func(ctx context.Context, token int64) error {
		l.mu.Lock()
		for other, at := range l.terms {
			if l.dead[at] || other.Err() != nil {
				delete(l.terms, other)
			} else if ctx.Err() == nil && !l.dead[i] {
				l.t.Errorf("%s begins with token %d while %s leads", i.Name(), token, at.Name())
			}
		}
		l.terms[ctx], l.token, l.began = i, token, l.began+1
		l.mu.Unlock()
		<-ctx.Done()
		return ctx.Err()
	}
}

func (l *leaders) forget(killed ...*testcluster.Instance) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range killed {
		l.dead[i] = true
	}
}

func (l *leaders) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.began
}

// next returns how long it takes from the start of fault until another term begins.
func (l *leaders) next(fault func()) time.Duration {
	before, begun := l.count(), time.Now()
	for fault(); l.count() == before && time.Since(begun) < 5*time.Minute; {
		time.Sleep(50 * time.Millisecond)
	}
	return time.Since(begun)
}

type campaign func(ctx context.Context, c client.Client, work func(context.Context, int64) error)

func lead(opts ...client.HoldOption) campaign {
	return func(ctx context.Context, c client.Client, work func(context.Context, int64) error) {
		_ = client.Lead(ctx, c, "outbox", work, opts...)
	}
}

// electorate is a deployment whose leads end with their processes. The newest instance leads.
type electorate struct {
	*testcluster.Deployment
	*leaders
	enter func(*testcluster.Instance)
}

func withLeader(t *testing.T, instances int, run campaign, test func(e electorate, leader *testcluster.Instance)) {
	synctest.Test(t, func(t *testing.T) {
		e := electorate{Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true}), leaders: newLeaders(t)}
		clusterhooks.OfDeployment(e.Deployment).KeepLifeFiles()
		ctx, cancel := context.WithCancel(t.Context())
		var candidates sync.WaitGroup
		defer candidates.Wait()
		defer cancel()
		e.enter = func(i *testcluster.Instance) { candidates.Go(func() { run(ctx, i.Client(), e.work(i)) }) }
		for range instances {
			e.Start("")
			e.Settle()
		}
		all := e.Instances()
		e.next(func() { e.enter(all[instances-1]) })
		for _, i := range all[:instances-1] {
			e.enter(i)
		}
		time.Sleep(15 * time.Second)
		test(e, all[instances-1])
	})
}

func (e electorate) restartInPlace(instances ...*testcluster.Instance) {
	e.forget(instances...)
	e.Kill(instances...)
	for _, i := range instances {
		e.enter(e.Restart(i))
	}
}

func TestLeaderEndsWithItsProcess(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3, 5} {
		withLeader(t, n, lead(), func(e electorate, leader *testcluster.Instance) {
			if gap := e.next(func() { e.restartInPlace(leader) }); gap > 4*time.Second {
				t.Errorf("of %d instances, none has led for %v", n, gap)
			}
		})
	}
}

// The places of the dead standbys outlive them, and may be granted one after the other.
func TestDeadStandbysDoNotKeepTheLead(t *testing.T) {
	mostlyIdle(t)
	withLeader(t, 3, lead(client.WithTTL(time.Minute)), func(e electorate, _ *testcluster.Instance) {
		if gap := e.next(func() { e.restartInPlace(e.Instances()...) }); gap > 7*time.Second {
			t.Errorf("none has led for %v", gap)
		}
	})
}

func TestOnlyLeadersAndItemsEndWithTheirProcess(t *testing.T) {
	t.Parallel()
	type work = func(context.Context, int64) error
	long := client.WithTTL(30 * time.Second)
	job := func(ctx context.Context, c client.Client, name string, fn work) {
		_ = schedule.Run(ctx, c, name, "@every 1s", func(ctx context.Context, _ time.Time, token int64) error { return fn(ctx, token) }, schedule.WithDrain(0))
	}
	item := func(ctx context.Context, c client.Client, fn work) {
		_ = group.Spread(ctx, c, "g", []string{"x"}, func(ctx context.Context, _ string, token int64) error { return fn(ctx, token) }, group.WithTTL(30*time.Second))
	}
	behind := func(wrapper string) campaign {
		return func(ctx context.Context, c client.Client, fn work) { lead(long)(ctx, wrapped(c)[wrapper], fn) }
	}
	for name, c := range map[string]struct {
		run     campaign
		isEarly bool
	}{
		"Lead behind an opaque wrapper": {behind("opaque"), true},
		"Lead behind oteltrace":         {behind("oteltrace"), true},
		"an election": {func(ctx context.Context, c client.Client, fn work) {
			_ = group.NewElection(c, "outbox", group.WithTTL(30*time.Second)).Run(ctx, fn)
		}, true},
		"WithClientID":                     {lead(long, client.WithClientID("own")), false},
		"Do":                               {func(ctx context.Context, c client.Client, fn work) { _ = client.Do(ctx, c, "outbox", fn) }, false},
		"a job":                            {func(ctx context.Context, c client.Client, fn work) { job(ctx, c, "outbox", fn) }, false},
		"an item":                          {item, true},
		"an item behind an opaque wrapper": {func(ctx context.Context, c client.Client, fn work) { item(ctx, wrapped(c)["opaque"], fn) }, true},
		"a job inside an item": {func(ctx context.Context, c client.Client, fn work) {
			item(ctx, c, func(ctx context.Context, _ int64) error { job(ctx, c, "outbox", fn); return nil })
		}, false},
	} {
		withLeader(t, 1, c.run, func(e electorate, leader *testcluster.Instance) {
			if gap := e.next(func() { e.restartInPlace(leader) }); c.isEarly && gap > 4*time.Second || !c.isEarly && (gap < 19*time.Second || gap > time.Minute) {
				t.Errorf("%s: the successor has come after %v", name, gap)
			}
		})
	}
}

func TestItemsEndWithTheirProcessOnlyWithProof(t *testing.T) {
	t.Parallel()
	const count = 200
	items := make([]string, count)
	for i := range items {
		items[i] = strconv.Itoa(i)
	}
	var starts atomic.Int64
	spread := func(ctx context.Context, c client.Client, fn func(context.Context, int64) error) {
		_ = group.Spread(ctx, c, "g", items, func(ctx context.Context, item string, token int64) error {
			if starts.Add(1); item == "0" {
				return fn(ctx, token)
			}
			<-ctx.Done()
			return nil
		}, group.WithSticky(5*time.Second), group.OnError(func(string, error) {}))
	}
	for _, hasProof := range []bool{true, false} {
		withLeader(t, 3, spread, func(e electorate, victim *testcluster.Instance) {
			starts.Store(0)
			if hasProof {
				e.restartInPlace(victim)
			} else {
				e.forget(victim)
				e.CutPower(victim)
				e.enter(e.Restart(victim))
			}
			time.Sleep(4 * time.Second)
			if n := starts.Load(); hasProof && (n < count/3 || n > count/3+1) || !hasProof && n != 0 {
				t.Errorf("with proof=%v, %d of %d items have started again", hasProof, n, count)
			}
		})
	}
}

func TestLeaderWithoutProofOfItsEndKeepsItsTTL(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		instances int
		fault     func(electorate, *testcluster.Instance)
		limit     time.Duration
	}{
		"killed for good, of three": {3, func(e electorate, i *testcluster.Instance) { e.forget(i); e.Kill(i) }, 10500 * time.Millisecond},
		"killed for good, of two":   {2, func(e electorate, i *testcluster.Instance) { e.forget(i); e.Kill(i) }, 17 * time.Second},
		"its machine reboots":       {3, func(e electorate, i *testcluster.Instance) { e.forget(i); e.CutPower(i); e.enter(e.Restart(i)) }, 10500 * time.Millisecond},
		"frozen":                    {3, func(e electorate, i *testcluster.Instance) { e.forget(i); e.Pause(i) }, 10500 * time.Millisecond},
	} {
		withLeader(t, c.instances, lead(), func(e electorate, leader *testcluster.Instance) {
			if gap := e.next(func() { c.fault(e, leader) }); gap < 7*time.Second || gap > c.limit {
				t.Errorf("%s: the successor has come after %v", name, gap)
			}
			e.Resume(leader)
		})
	}
}

func TestLeaderOutlastsTheTakeoverOfAPair(t *testing.T) {
	mostlyIdle(t)
	for moment := range 4 { // in the cycle of its renewals
		withLeader(t, 2, lead(), func(e electorate, _ *testcluster.Instance) {
			time.Sleep(time.Duration(moment) * 800 * time.Millisecond)
			e.Kill(e.Instances()[0])
			if time.Sleep(30 * time.Second); e.count() != 1 {
				t.Errorf("at moment %d, the leader has lost its lock", moment)
			}
		})
	}
}

// The instance is closed under its leader, and the process goes on. So does the work, until its next renewal.
func TestLeaderOfAClosedInstanceKeepsItsTTL(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		withLeader(t, n, lead(client.WithTTL(time.Minute)), func(e electorate, leader *testcluster.Instance) {
			gap := e.next(func() {
				e.Stop(leader)
				e.enter(e.Restart(leader))
			})
			if gap < 45*time.Second || gap > 70*time.Second {
				t.Errorf("of %d instances, the successor has come after %v", n, gap)
			}
		})
	}
}

// The second start finds the proof again, but the lock has gone to a living leader meanwhile.
func TestProofOfAnEndSparesTheNextLeader(t *testing.T) {
	t.Parallel()
	withLeader(t, 3, lead(), func(e electorate, leader *testcluster.Instance) {
		e.forget(leader)
		e.next(func() { e.Kill(leader) })
		e.Kill(e.Restart(leader)) // before it has reached the cluster
		e.enter(e.Restart(leader))
		if time.Sleep(30 * time.Second); e.count() != 2 {
			t.Errorf("%d terms have begun, want 2", e.count())
		}
	})
}
