package stores_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// An outageEvent is one case of a row in the table "Time without locks".
type outageEvent struct {
	row          string // how the row begins
	instances    int
	lock, leader time.Duration // the limits, from the end of happen
	happen       func(*outage)
}

// A limit has a tenth more than the guide where timers with jitter decide.
var outageEvents = []outageEvent{
	{"A rollout", 3, time.Second / 2, time.Second / 2, func(o *outage) {
		o.Start("")
		o.Settle()
		o.BeginStop(o.leader.Load())
	}},
	{"The only instance stops gracefully", 1, 2 * time.Second, 2 * time.Second, (*outage).reboot},
	{"The only instance stops gracefully", 1, 2 * time.Second, 2 * time.Second, (*outage).rebootAfterTheStore},
	{"The only instance stops gracefully", 1, 9900 * time.Millisecond, 9900 * time.Millisecond, func(o *outage) {
		o.storeIsDown.Store(true)
		o.reboot()
		time.Sleep(20 * time.Second)
		o.storeIsDown.Store(false)
	}},
	{"All instances stop gracefully", 3, 8800 * time.Millisecond, 8800 * time.Millisecond, func(o *outage) {
		o.Stop(o.Instances()...)
		o.start(3)
	}},
	{"The only instance is rolled out", 1, 25 * time.Second, 25 * time.Second, func(o *outage) {
		old := o.Instances()[0]
		o.Cut(old, o.Start(""))
		time.Sleep(20 * time.Second)
		o.Stop(old)
	}},
	{"A process is killed", 1, 4 * time.Second, 4 * time.Second, (*outage).crashAndRestart},
	{"A process is killed", 3, 4 * time.Second, 4 * time.Second, (*outage).crashAndRestart},
	{"One of three is killed", 3, time.Second, 11 * time.Second, func(o *outage) { o.Kill(o.leader.Load()) }},
	{"One of two is killed", 2, 7700 * time.Millisecond, 17 * time.Second, func(o *outage) { o.Kill(o.leader.Load()) }},
	{"All voters are killed", 3, 20 * time.Second, 30 * time.Second, (*outage).crashAndMove},
	{"The only voter, or a majority, is killed", 1, 110 * time.Second, 110 * time.Second, func(o *outage) {
		o.Kill(o.Instances()...)
		o.start(1)
	}},
	{"The only voter, or a majority, is killed", 3, 110 * time.Second, 110 * time.Second, func(o *outage) {
		lost := o.Instances()[:2]
		o.hooks.KeepAddresses()
		o.CutPower(lost...)
		o.Restart(lost[0])
	}},
	{"A cleaner deletes", 1, 110 * time.Second, 110 * time.Second, func(o *outage) { // a Deployment loses a log only with its process
		only := o.Instances()[0]
		o.hooks.KeepAddresses()
		o.Kill(only)
		o.RestartEmpty(only)
	}},
	{"All instances restart with", 1, 110 * time.Second, 110 * time.Second, func(o *outage) {
		o.hooks.UseSettings("renamed", o.secret)
		o.reboot()
	}},
	{"Several voters reboot", 2, 110 * time.Second, 110 * time.Second, (*outage).rebootAfterTheStore},
	{"The first start", 0, 11 * time.Second, 11 * time.Second, func(o *outage) { o.start(3) }},
}

// TestTimeWithoutLocks runs the operations guide's table of events with the real store of each kind of
// arbiter, in virtual time. A Deployment also checks that no lock has two holders.
func TestTimeWithoutLocks(t *testing.T) {
	requireEventForEachRow(t)
	for _, kind := range []struct {
		name, secret string
		newRecord    func(*testing.T) (open func() arbiter.Store)
	}{
		{"SQL", "", func(t *testing.T) func() arbiter.Store {
			file := filepath.Join(testsize.MemoryDir(t), "db")
			return func() arbiter.Store { return arbiter.OpenSQL("sqlite", file, "billing") }
		}},
		{"bucket", "", func(*testing.T) func() arbiter.Store { return recordIn(new(s3test.Fake)) }},
		{"Lease", secret.New(), func(t *testing.T) func() arbiter.Store {
			kubetest.Start(t, "billing").Setenv()
			lease := callOutsideBubble(t, arbiter.Kubernetes("billing"))
			return func() arbiter.Store { return lease }
		}},
	} {
		for _, event := range outageEvents {
			t.Run(kind.name+"/"+event.row, func(t *testing.T) {
				open := kind.newRecord(t)
				synctest.Test(t, func(t *testing.T) { newOutage(t, open, kind.secret).measure(event) })
			})
		}
	}
}

func requireEventForEachRow(t *testing.T) {
	for _, page := range []string{"guides/operations.md", "reference/instances.md"} {
		guide, err := os.ReadFile("../../docs/" + page)
		must(t, err)
		_, table, _ := strings.Cut(string(guide), "| A new leader runs after |\n|---|---|---|\n")
		table, _, _ = strings.Cut(table, "\n\n")
		for row := range strings.SplitSeq(table, "\n") {
			if !slices.ContainsFunc(outageEvents, func(e outageEvent) bool { return strings.HasPrefix(row, "| "+e.row) }) {
				t.Errorf("no event runs the row %q", row)
			}
		}
	}
}

// outage is a service whose instances run client.Lead, with the default settings.
type outage struct {
	*testcluster.Deployment
	t      *testing.T
	hooks  clusterhooks.DeploymentHooks
	secret string
	leader atomic.Pointer[testcluster.Instance] // while its function runs

	storeIsDown atomic.Bool
}

// stoppable refuses requests at once, as a stopped server does. Arbiter.Down would let them hang.
type stoppable struct {
	arbiter.PrimaryStore
	isDown *atomic.Bool
}

func (s stoppable) Unwrap() arbiter.Store { return s.PrimaryStore }

func (s stoppable) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	if s.isDown.Load() {
		return nil, "", arbiter.Primary{}, syscall.ECONNREFUSED
	}
	return s.PrimaryStore.LoadFromPrimary(ctx)
}

func (s stoppable) Swap(ctx context.Context, version string, record []byte) error {
	if s.isDown.Load() {
		return syscall.ECONNREFUSED
	}
	return s.PrimaryStore.Swap(ctx, version, record)
}

func newOutage(t *testing.T, open func() arbiter.Store, secret string) *outage {
	o := &outage{Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true}), t: t, secret: secret}
	o.hooks = clusterhooks.OfDeployment(o.Deployment)
	o.hooks.UseStore(func() arbiter.PrimaryStore { return stoppable{open().(arbiter.PrimaryStore), &o.storeIsDown} })
	o.hooks.UseSettings("", secret)
	o.hooks.KeepLifeFiles()
	o.Serve(func(ctx context.Context, i *testcluster.Instance) error {
		return client.Lead(ctx, i.Client(), "outbox", func(ctx context.Context, _ int64) error {
			o.leader.Store(i)
			<-ctx.Done()
			o.leader.CompareAndSwap(i, nil)
			return nil
		})
	})
	return o
}

func (o *outage) start(n int) {
	for range n {
		o.Start("")
	}
}

func (o *outage) reboot() {
	o.hooks.KeepAddresses()
	all := o.Instances()
	o.Stop(all...)
	for _, i := range all {
		o.RestartEmpty(i)
	}
}

func (o *outage) rebootAfterTheStore() {
	o.hooks.KeepAddresses()
	all := o.Instances()
	o.storeIsDown.Store(true)
	o.Stop(all...)
	o.storeIsDown.Store(false)
	for _, i := range all {
		o.RestartEmpty(i)
	}
}

func (o *outage) crashAndRestart() {
	o.hooks.KeepAddresses()
	o.crashAndMove()
}

func (o *outage) crashAndMove() {
	all := o.Instances()
	o.Kill(all...)
	for _, i := range all {
		o.Restart(i)
	}
}

// grantsWithin reports whether one of the instances gets a free lock.
func (o *outage) grantsWithin(limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(o.t.Context(), limit)
	defer cancel()
	var granted atomic.Bool
	var calls sync.WaitGroup
	for _, i := range o.Instances() {
		calls.Go(func() {
			_ = client.Do(ctx, i.Client(), "free/"+i.Name(), func(context.Context, int64) error { // granted tells the outcome
				granted.Store(true)
				cancel()
				return nil
			})
		})
	}
	calls.Wait()
	return granted.Load()
}

// sendInvoice reports whether the work has run.
func (o *outage) sendInvoice() bool {
	ran, err := client.Once(o.t.Context(), o.Instances()[0].Client(), "invoice", time.Hour, func(context.Context, int64) error { return nil })
	must(o.t, err)
	return ran
}

func (o *outage) measure(e outageEvent) {
	if e.instances > 0 {
		o.start(e.instances)
		o.Settle()
		o.sendInvoice()
		time.Sleep(7 * time.Second) // the record knows the voters
	}
	e.happen(o)
	begun := time.Now()
	await := func(what string, limit time.Duration, holds func() bool) {
		for !holds() && time.Since(begun) <= limit {
			time.Sleep(50 * time.Millisecond)
		}
		o.t.Logf("%s after %v", what, time.Since(begun))
		if time.Since(begun) > limit {
			o.t.Fatalf("no %s within %v", what, limit)
		}
	}
	await("lock", e.lock, func() bool { return o.grantsWithin(e.lock) })
	await("leader", e.leader, func() bool { return slices.Contains(o.Instances(), o.leader.Load()) })
	if o.sendInvoice() && e.instances > 0 {
		o.t.Error("finished work has run again")
	}
}

// outsideBubble calls a store that has sockets from a goroutine outside the bubble. Virtual time stands still meanwhile.
type outsideBubble struct {
	arbiter.PrimaryStore
	calls chan func()
}

func callOutsideBubble(t *testing.T, store arbiter.Store) arbiter.Store {
	s := outsideBubble{store.(arbiter.PrimaryStore), make(chan func())}
	var caller sync.WaitGroup
	caller.Go(func() {
		for call := range s.calls {
			call()
		}
	})
	t.Cleanup(func() {
		close(s.calls)
		caller.Wait()
		must(t, store.(io.Closer).Close())
	})
	return s
}

func (s outsideBubble) do(call func()) {
	s.calls <- call
	s.calls <- func() {} // it is received when call has returned
}

func (s outsideBubble) Describe() arbiter.Description { return arbiter.Describe(s.PrimaryStore) }

func (s outsideBubble) LoadFromPrimary(context.Context) (record []byte, version string, from arbiter.Primary, err error) {
	s.do(func() { record, version, from, err = s.PrimaryStore.LoadFromPrimary(context.Background()) })
	return record, version, from, err
}

func (s outsideBubble) Swap(_ context.Context, version string, record []byte) (err error) {
	s.do(func() { err = s.PrimaryStore.Swap(context.Background(), version, record) })
	return err
}
