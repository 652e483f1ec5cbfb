package join

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Remote programs hold locks while instances stop and start in any order. A start follows the last stop within 15 s.
func TestSimulationOfStopsWithHolders(t *testing.T) {
	simulateHolders(t, false)
}

// The same with crashes, failovers and restores. Holders may lose their locks, but no lock gets two.
func TestSimulationOfStopsAndFaultsWithHolders(t *testing.T) {
	testsize.FullOnly(t)
	simulateHolders(t, true)
}

func simulateHolders(t *testing.T, withFaults bool) {
	for i := range number("RAFTLOCK_SIM_SEEDS", testsize.Pick(1, 30)) {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h := newHolders(t, seed, withFaults)
				defer h.stop()
				for range 8 {
					h.step()
				}
				h.checkProgress()
			})
		})
	}
}

// Holders die without a release, and each later run is brief. No lock is free before its TTL is over, and each is free soon after.
func TestSimulationOfBriefRuns(t *testing.T) {
	for i := range number("RAFTLOCK_SIM_SEEDS", testsize.Pick(testsize.Less(1, 2), 30)) {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { simulateBriefRuns(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func simulateBriefRuns(t *testing.T, dice *rand.Rand) {
	upTo := func(d time.Duration) time.Duration { return time.Duration(dice.Int64N(int64(d))) }
	c := newCron(t, clusterhooks.DeploymentHooks.UseMarkFiles)
	var end time.Time         // of the last grant
	var counted time.Duration // since that grant, at least
	for range 20 {
		ttl, asked := time.Second+upTo(usualTTL-time.Second), time.Now()
		switch acquired := tryLock(t, c.last, ttl); {
		case acquired && time.Now().Before(end):
			t.Fatalf("the lock is free %v early", time.Until(end))
		case acquired:
			end, counted = asked.Add(ttl), -ttl
		case counted > time.Second:
			t.Fatalf("the lock is held %v too long", counted)
		}
		time.Sleep(upTo(2 * time.Second))
		c.hooks.SkewInstance(c.last.Name(), -upTo(time.Hour)) // so the wall clock jumps forward during the stop
		isLate := dice.IntN(5) == 0
		if isLate {
			c.Arbiter().Down()
		}
		c.Stop(c.last)
		c.Arbiter().Heal()
		gap := upTo(12 * time.Second)
		time.Sleep(gap)
		switch where := dice.IntN(3); {
		case where > 0:
			c.begin(c.inPlace())
			counted += gap
		case isLate: // only this machine has the mark
			c.begin(c.rebooted())
		default:
			c.begin(c.elsewhere())
		}
	}
}

type holders struct {
	*site
	dice       *rand.Rand
	withFaults bool
	stopped    []*testcluster.Instance // whose places are free for a restart
	killed     map[*testcluster.Instance]bool
	backups    []func()
	dump       func() // puts the rows of the last stop back, on the same primary
	stop       func()

	mu     sync.Mutex
	held   map[string]*client.Held
	grants int
}

func newHolders(t *testing.T, seed uint64, withFaults bool) *holders {
	h := &holders{dice: rand.New(rand.NewPCG(seed, 0)), withFaults: withFaults, held: map[string]*client.Held{}, killed: map[*testcluster.Instance]bool{}}
	cfg := testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: h.dice.IntN(4) > 0, Seed: seed}
	if withFaults { // a failover may lose the write that has recorded a longer TTL
		cfg.Limits.DefaultTTL = h.ttl()
	}
	h.site = newSite(t, cfg)
	hooks := clusterhooks.OfDeployment(h.Deployment)
	switch seed % 3 { // otherwise, it is like MySQL
	case 0:
		hooks.ProveClosedRecords() // like PostgreSQL
	case 1:
		hooks.HideRows() // like a bucket or a Lease
	}
	if seed%2 == 1 { // otherwise, only a restart in place can count the time of a stop
		hooks.ShareBoot()
	}
	h.Arbiter().Delay(h.upTo(100 * time.Millisecond))
	start(h.Deployment, 1+h.dice.IntN(3))
	h.Settle()

	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for program := range 2 {
		remote := h.Dial()
		for lock := range 3 {
			dice := rand.New(rand.NewPCG(seed, uint64(1+3*program+lock)))
			all.Go(func() { h.work(ctx, remote, fmt.Sprint("lock/", lock), dice) })
		}
	}
	h.stop = func() {
		cancel()
		all.Wait()
	}
	return h
}

func (h *holders) ttl() time.Duration {
	if h.withFaults {
		return 40 * time.Second
	}
	return 2 * time.Minute
}

func (h *holders) upTo(d time.Duration) time.Duration { return time.Duration(h.dice.Int64N(int64(d))) }

// work takes one lock again and again.
func (h *holders) work(ctx context.Context, remote client.Client, lock string, dice *rand.Rand) {
	for ctx.Err() == nil {
		held, err := client.Hold(ctx, remote, lock, client.WithTTL(h.ttl()), client.WithWait(time.Minute))
		if err != nil {
			time.Sleep(time.Second)
			continue
		}
		h.enter(lock, held)
		select {
		case <-time.After(time.Duration(dice.Int64N(int64(h.ttl())))):
		case <-held.Context().Done():
		case <-ctx.Done():
		}
		if err := held.Err(); err != nil && !h.withFaults {
			h.t.Errorf("%s is lost: %v", lock, err)
		}
		_ = held.Release(ctx) // the client repeats it
	}
}

func (h *holders) enter(lock string, held *client.Held) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if other := h.held[lock]; other != nil && (other.Err() == nil || other.Token() >= held.Token()) {
		h.t.Errorf("%s has token %d after %d, whose holder has seen %v", lock, held.Token(), other.Token(), other.Err())
	}
	h.held[lock] = held
	h.grants++
}

// step ends some instances or all, and starts others meanwhile or afterwards.
func (h *holders) step() {
	time.Sleep(h.upTo([]time.Duration{2 * time.Second, 20 * time.Second}[h.dice.IntN(2)]))
	ending := h.Instances()
	h.dice.Shuffle(len(ending), func(a, b int) { ending[a], ending[b] = ending[b], ending[a] })
	if h.dice.IntN(3) == 0 {
		ending = ending[:1+h.dice.IntN(len(ending))]
	}
	fault := -1
	if h.withFaults {
		fault = h.dice.IntN(6)
	}
	h.t.Logf("%s %d of %d end; fault %d", time.Now().Format("04:05.000"), len(ending), len(h.Instances()), fault)
	if fault == 0 {
		h.Kill(ending...)
		for _, i := range ending {
			h.killed[i] = true
		}
	} else {
		ended := h.BeginStop(ending...)
		if h.dice.IntN(3) == 0 {
			time.Sleep(h.upTo(5 * time.Second))
			h.startSome()
		}
		ended()
		if len(h.Instances()) == 0 {
			h.dump = clusterhooks.OfDeployment(h.Deployment).SnapshotArbiter()
		}
	}
	h.stopped = append(h.stopped, ending...)
	if fault == 1 && len(h.backups) > 0 { // a failover that loses writes, or the restore of a dump
		h.backups[h.dice.IntN(len(h.backups))]()
	}
	if fault == 4 {
		h.damageBesideARunningCluster()
	}
	if fault >= 1 && fault <= 3 {
		h.backups = []func(){h.Arbiter().Backup()} // each one is restored once, as a primary of its own
	}
	if len(h.Instances()) == 0 {
		time.Sleep(h.upTo(15 * time.Second))
		h.startSome()
	}
	h.getsReady(h.Instances()[0])
}

// damageBesideARunningCluster deletes the record, or restores a dump, just before other instances start.
func (h *holders) damageBesideARunningCluster() {
	if len(h.Instances()) == 0 {
		h.startSome()
	}
	h.grantsWithin(2*healTime+h.ttl(), h.Instances()[0].Client())
	h.Settle()
	time.Sleep(10 * time.Second)
	if h.dump != nil && h.dice.IntN(2) == 0 {
		h.dump()
	} else {
		h.Arbiter().Delete()
	}
	for range 2 {
		h.startAtRandom(h.isGraceful)
	}
	time.Sleep(10 * time.Second)
}

func (h *holders) startSome() {
	for range 1 + h.dice.IntN(2) {
		h.startAtRandom(func(*testcluster.Instance) bool { return true })
	}
}

// isGraceful is false for a log that a crash has left. Beside a record that it matches, that can give two holders.
func (h *holders) isGraceful(i *testcluster.Instance) bool { return !h.killed[i] }

// startAtRandom starts an instance elsewhere, or in the place of one that has stopped and that fits.
func (h *holders) startAtRandom(fits func(*testcluster.Instance) bool) {
	i := h.dice.IntN(2*len(h.stopped) + 1)
	if i >= len(h.stopped) || !fits(h.stopped[i]) {
		h.Start("")
		return
	}
	h.Restart(h.stopped[i])
	h.stopped = slices.Delete(h.stopped, i, i+1)
}

func (h *holders) checkProgress() {
	limit := 15 * time.Second
	if h.withFaults {
		limit = healTime + h.ttl()
	}
	h.grantsWithin(limit, h.Instances()[0].Client())
	h.mu.Lock()
	before := h.grants
	h.mu.Unlock()
	for begun, granted := time.Now(), false; !granted; time.Sleep(time.Second) {
		h.mu.Lock()
		granted = h.grants > before
		h.mu.Unlock()
		if time.Since(begun) > 2*h.ttl() {
			h.t.Fatal("the remote programs get no more locks")
		}
	}
}
