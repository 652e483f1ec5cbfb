package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/instance"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/metrics"
)

// DeploymentConfig configures a [Deployment]. Fields that also exist in embed.Config have the same
// meaning and default.
type DeploymentConfig struct {
	Voters     int
	VoterGrace time.Duration
	Snapshots  raftlock.Snapshots
	// InitPause, if nonzero, enables AutoInit with this recovery pause. Otherwise call
	// [Deployment.Init].
	InitPause time.Duration
	// ListAfter and UnlistAfter are how long DNS takes to list a new instance, and to drop a
	// stopped one. A nonzero ListAfter violates AutoInit's assumption that DNS lists every running
	// instance.
	ListAfter, UnlistAfter time.Duration
	Limits                 raftlock.Limits
	// Seed is the random seed for the jitter of DelayDisk, and for the arbiter's lost answers.
	Seed uint64
	// Arbiter gives each instance an ephemeral disk and the [Deployment.Arbiter]. Then they need neither
	// Init nor Recover.
	Arbiter      bool
	ArbiterGrace time.Duration
	// WithoutJoin leaves embed.Config.Join empty, so the instances find each other through the arbiter's
	// record, as with embed.Run. It requires Arbiter.
	WithoutJoin bool
}

// A Deployment simulates the instances of a service that uses embed.Config.Join, with in-memory
// disks and an in-memory network. It uses production timeouts, so use it in a testing/synctest
// bubble:
//
//	d := testcluster.Deploy(t, 5)
//	for _, old := range d.Instances() {
//		d.Replace(old)
//	}
//
// Call its methods from the test's goroutine. The test's cleanup stops all instances, and checks
// their clients' calls against the rules of package history.
type Deployment struct {
	deploymentHookCarrier

	tb       testing.TB
	cfg      DeploymentConfig
	network  *memnet.Network
	journal  journal
	recorder *deploymentHistory
	running  []*Instance
	started  int
	dialed   int
	servers  *serverSet
	arbiter  *Arbiter
	ending   sync.WaitGroup
	leases   callctx.Leases                         // only names the deployment, for grantinfo
	serve    func(context.Context, *Instance) error // nil without Serve

	// See deploymentHooks.
	hidesPrimary   bool
	keepsLives     bool
	keepsWindow    bool
	hasMarkFiles   bool
	keepsAddresses bool
	sharedBoot     *boot
	openStore      func() arbiter.PrimaryStore
	clusterName    string
	sign           mandate.Signer

	mu          sync.Mutex
	listed      map[string]listing // by address
	cached      []string
	cachedUntil time.Time
}

type listing struct{ from, until time.Time }

// An Instance is one process of a [Deployment]; a restart creates a new Instance. It is safe for
// concurrent use.
type Instance struct {
	core      *instance.Instance
	zone      string
	disk      *instanceDisk
	transport *memnet.Transport
	locks     client.Client
	warp      *clock.Warp
	process   *process
	port      *clientPort
	recorder  *deploymentHistory
	service   *service     // nil without Serve
	skew      atomic.Int64 // of instance.Config.WallClock
	hasLeft   atomic.Bool
}

// Name returns the instance's generated name.
func (i *Instance) Name() string { return i.core.Name() }

// Role returns the instance's own view of its role: "voter", "learner", or "client" for a
// non-member.
func (i *Instance) Role() string { return i.core.Role() }

// Client returns the instance's lock client, like embed.Member.Client.
func (i *Instance) Client() client.Client { return i.locks }

// Node returns the underlying node, like embed.Member.Node. Do not make lock calls through it,
// because they would be missing from the recorded history.
func (i *Instance) Node() *raftlock.Node { return i.core.Node() }

// Ready returns a channel that is closed once the instance can serve, which is when embed.Start
// would return.
func (i *Instance) Ready() <-chan struct{} { return i.core.Ready() }

// Leave is like embed.Member.Leave: the instance gives its vote up, and its calls go on working. Call it right
// after [Deployment.Start] for a batch program, or for a developer's machine.
func (i *Instance) Leave() {
	i.hasLeft.Store(true)
	i.core.Leave()
}

// Metrics returns what embed.Member.Metrics would.
func (i *Instance) Metrics(ctx context.Context) metrics.Member { return i.core.Metrics(ctx) }

// Probe returns nil if embed.Member.HealthHandler would answer with 200.
func (i *Instance) Probe(ctx context.Context) error {
	health, err := i.core.Backend().Health(ctx, &client.HealthRequest{})
	if err == nil && health.PauseLeft > 0 {
		return fmt.Errorf("%w: %s", client.ErrUnavailable, failure.PauseNote(health.PauseLeft))
	}
	return err
}

// Deploy starts the given number of instances, bootstraps a cluster, and waits until it has all its
// voters.
func Deploy(tb testing.TB, instances int) *Deployment {
	tb.Helper()
	d := NewDeployment(tb, DeploymentConfig{})
	for range instances {
		d.Start("")
	}
	if err := d.InitExpect(0, instances); err != nil {
		tb.Fatalf("testcluster: init: %v", err)
	}
	d.Settle()
	return d
}

// NewDeployment returns a deployment without instances.
func NewDeployment(tb testing.TB, cfg DeploymentConfig) *Deployment {
	tb.Helper()
	if cfg.Voters = cmp.Or(cfg.Voters, 3); cfg.Voters != 3 && cfg.Voters != 5 || min(cfg.VoterGrace, cfg.InitPause, cfg.ArbiterGrace) < 0 {
		tb.Fatalf("testcluster: Voters must be 3 or 5, and no duration may be negative: %+v", cfg)
	}
	if cfg.WithoutJoin && !cfg.Arbiter {
		tb.Fatalf("testcluster: WithoutJoin requires Arbiter")
	}
	d := &Deployment{tb: tb, cfg: cfg, network: memnet.New(), recorder: newDeploymentHistory(), listed: map[string]listing{}}
	d.deploymentHookCarrier = clusterhooks.CarryDeployment(deploymentHooks{d})
	d.servers = &serverSet{running: map[string]*memberServer{}}
	d.arbiter = &Arbiter{dice: dice(cfg.Seed, "arbiter", "")}
	tb.Cleanup(func() {
		d.Heal()
		d.Kill(d.Instances()...)
		d.ending.Wait()
		grantinfo.Forget(&d.leases)
		d.arbiter.late.Wait()
		if err := d.recorder.check(d.recorder.History()); err != nil {
			tb.Errorf("testcluster: the cluster violated a guarantee: %v", err)
		}
		d.journal.show(tb)
	})
	return d
}

// Instances returns the running instances, oldest first.
func (d *Deployment) Instances() []*Instance { return slices.Clone(d.running) }

// Start starts an instance with a new name, address and disk. It does not wait until the instance
// is ready. zone may be empty.
func (d *Deployment) Start(zone string) *Instance { return d.start("", zone, d.newDisk(false)) }

// StartEphemeral is like Start, but sets embed.Config.Ephemeral. A restart keeps that setting.
func (d *Deployment) StartEphemeral(zone string) *Instance { return d.start("", zone, d.newDisk(true)) }

// Restart starts a stopped instance again, with the same name and disk but a new address. With an
// arbiter, that disk is the default directory: a graceful stop leaves its log only if the next start needs it.
// It is the same machine, so the time since the graceful stop of the last voter counts against TTLs.
func (d *Deployment) Restart(old *Instance) *Instance { return d.start(old.Name(), old.zone, old.disk) }

// RestartEmpty is like Restart, but with an empty disk, and after a reboot.
func (d *Deployment) RestartEmpty(old *Instance) *Instance {
	disk := d.newDisk(old.disk.ephemeral)
	disk.LateMark, disk.host = old.disk.LateMark, old.disk.host
	return d.start(old.Name(), old.zone, disk)
}

func (d *Deployment) start(name, zone string, disk *instanceDisk) *Instance {
	if slices.ContainsFunc(d.running, func(i *Instance) bool { return i.disk == disk }) {
		d.tb.Fatalf("testcluster: instance %s is already running", name)
	}
	if disk.isRemoved {
		disk.State, disk.Log = nil, raftlock.NewMemoryStorage()
	}
	disk.isDefault, disk.isKept, disk.isRemoved = d.cfg.Arbiter, false, false
	d.started++
	if disk.host == "" || !d.keepsAddresses {
		disk.host = fmt.Sprintf("i%04d", d.started)
	}
	host := disk.host
	addr := host + ".invalid:7101"
	i := &Instance{zone: zone, disk: disk, transport: d.network.Transport(addr), warp: clock.NewWarp(), recorder: d.recorder}
	i.process = new(newProcess(i.warp.Clock()))
	disk.process = *i.process
	d.mu.Lock()
	d.listed[addr] = listing{from: time.Now().Add(d.cfg.ListAfter)}
	d.mu.Unlock()
	cfg := instance.Config{
		Node: raftlock.Config{Name: name, ClusterName: d.clusterName, ClientAddress: addr, Limits: d.cfg.Limits, Snapshots: d.cfg.Snapshots, Logger: d.journal.logger()},
		Host: host, Address: addr, Zone: zone, Voters: d.cfg.Voters, Grace: d.cfg.VoterGrace, InitPause: d.cfg.InitPause,
		Disk: disk, Ephemeral: disk.ephemeral, Transport: nic{i.transport, *i.process}, Resolve: d.resolve,
	}
	cfg.Node.Hooks.Clock, cfg.Node.Hooks.Leases = i.warp.Clock(), &d.leases
	cfg.Node.Hooks.BootClock = func() bootclock.Instant { return disk.boot.read(time.Duration(i.skew.Load())) }
	if d.cfg.Arbiter {
		disk.ephemeral, cfg.Ephemeral, cfg.HasDefaultDirectory = true, true, true
		cfg.Disk, cfg.Sign = defaultDirectory{disk}, d.sign
		if d.cfg.WithoutJoin {
			cfg.Resolve = nil
		}
		if d.cfg.WithoutJoin && d.sign == nil {
			cfg.UseSecret = func(*secret.Keyring) {} // this network has no TLS
		}
		cfg.Arbiter, cfg.ArbiterGrace, cfg.Audit = arbiterLink{d.arbiter, i}, d.cfg.ArbiterGrace, slog.New(takeoverLog{cfg.Node.Logger.Handler(), d.recorder})
		cfg.WallClock = func() time.Time { return time.Now().Add(time.Duration(i.skew.Load())) }
		if d.hasMarkFiles {
			cfg.MarkFile = markFile{disk}
		}
		if d.hidesPrimary {
			cfg.Arbiter = struct{ arbiter.Store }{cfg.Arbiter}
		}
	}
	if d.openStore != nil {
		d.useStore(i, &cfg)
	}
	if d.keepsLives {
		d.beginLife(i, &cfg)
	}
	var err error
	if i.core, err = instance.Open(cfg); err != nil {
		d.tb.Fatalf("testcluster: start an instance: %v", err)
	}
	i.port = d.openClientPort(i)
	i.locks = d.recorder.Client(pausable{i.core.Client(), *i.process}, host)
	d.running = append(d.running, i)
	if d.serve != nil {
		d.startService(i)
	}
	return i
}

func (d *Deployment) resolve(context.Context) (addrs []string, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.cachedUntil) {
		return slices.Clone(d.cached), nil
	}
	for addr, l := range d.listed {
		if !l.until.IsZero() && time.Since(l.until) >= 0 {
			delete(d.listed, addr)
		} else if time.Since(l.from) >= 0 {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// Init bootstraps the cluster with the given recovery pause, like `raftlock init --pause`. It times
// out after 30 s.
func (d *Deployment) Init(pause time.Duration) error { return d.InitExpect(pause, 0) }

// InitExpect is like Init with the flag `--expect`, which is required for fewer than three
// instances.
func (d *Deployment) InitExpect(pause time.Duration, instances int) error {
	if len(d.running) == 0 {
		return errors.New("testcluster: no instance is running")
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return d.running[0].operator().Init(ctx, protocol.InitRequest{Pause: pause, Expect: instances})
}

// Recover recovers from a lost quorum through this instance, like `raftlock recover --live`. The
// recovered cluster grants no locks for the duration of pause. If no instance has a log, empty lets
// it continue without the locks and job records. gone lists the instances that are permanently shut
// down. Recover may be called from any goroutine.
//
// The surviving member may lack the latest changes, so the history check does not report their
// absence as a stale read.
func (i *Instance) Recover(ctx context.Context, pause time.Duration, empty bool, gone ...*Instance) error {
	req := protocol.RecoverRequest{Pause: pause, Empty: empty}
	for _, g := range gone {
		req.Gone = append(req.Gone, g.Name(), g.transport.Addr())
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	i.recorder.noteRecovery() // also one that fails may take effect
	_, err := i.operator().Recover(ctx, req)
	return err
}

// operator is a command on the instance's machine.
func (i *Instance) operator() operator.Operator {
	return operator.Operator{Transport: i.transport, Addresses: []string{i.transport.Addr()}}
}

// Replace performs one step of a rolling update: it starts an instance, waits until it is ready,
// and stops old. Work that still runs in old loses its client, as in a crash. Use Serve to have it
// stopped first.
func (d *Deployment) Replace(old *Instance) *Instance {
	d.tb.Helper()
	next := d.start("", old.zone, d.newDisk(old.disk.ephemeral))
	d.await("ready instance", func() bool { return chans.IsClosed(next.Ready()) })
	d.Stop(old)
	return next
}

// Stop shuts the instances down gracefully and concurrently, and waits for them. Voters wait for
// replacements. Stop first resumes the instances if they are paused, and repairs their disks.
func (d *Deployment) Stop(instances ...*Instance) { d.BeginStop(instances...)() }

// BeginStop is like Stop, but returns immediately, like deleting pods. [Deployment.Instances] no
// longer lists the instances. Call wait before you restart any of them.
func (d *Deployment) BeginStop(instances ...*Instance) (wait func()) {
	return d.end(instances, (*Instance).close)
}

// Kill stops the instances abruptly, without notifying the others.
func (d *Deployment) Kill(instances ...*Instance) {
	d.beforeFault()
	d.end(instances, func(i *Instance) error {
		if i.service != nil {
			i.service.killed.Store(true)
			defer d.ending.Go(i.service.stop)
		}
		defer i.disk.faults.mend()
		i.port.cut()
		i.process.kill()
		_ = i.transport.Close() // in memory: no error
		i.warp.Resume()         // so that it can end
		return i.core.Close()
	})()
}

func (d *Deployment) end(instances []*Instance, how func(*Instance) error) (wait func()) {
	var all sync.WaitGroup
	for _, i := range instances {
		all.Go(func() {
			for _, err := range []error{how(i), i.core.Err()} {
				if err != nil && !errors.Is(err, raftlock.ErrClosed) { // the disk says that to a killed process
					d.tb.Errorf("testcluster: instance %s has failed: %v", i.Name(), err)
				}
			}
			i.port.cut()
			i.port.server.stop()
			d.network.Retire(i.transport.Addr())
			d.mu.Lock()
			defer d.mu.Unlock()
			d.listed[i.transport.Addr()] = listing{until: time.Now().Add(d.cfg.UnlistAfter)}
		})
	}
	d.ending.Go(all.Wait)
	d.running = slices.DeleteFunc(d.running, func(i *Instance) bool { return slices.Contains(instances, i) })
	return all.Wait
}

// Partition disconnects the given instances from all other currently running instances until Heal
// is called.
func (d *Deployment) Partition(side ...*Instance) {
	d.beforeFault()
	for _, a := range side {
		for _, b := range d.running {
			if !slices.Contains(side, b) {
				d.cut(a, b)
			}
		}
	}
}

// Cut disconnects two instances from each other until Heal is called. Either may be shutting down.
func (d *Deployment) Cut(a, b *Instance) {
	d.beforeFault()
	d.cut(a, b)
}

func (d *Deployment) cut(a, b *Instance) {
	d.network.Cut(a.transport.Addr(), b.transport.Addr())
	d.network.Cut(b.transport.Addr(), a.transport.Addr())
}

// Heal undoes all calls of Partition and Cut.
func (d *Deployment) Heal() { d.network.Heal() }

// Settle waits until all instances are ready, all voters are running, and no further membership
// change is possible. It returns the voters, the leader first.
func (d *Deployment) Settle() (voters []*Instance) {
	d.tb.Helper()
	d.await("settled cluster", func() bool {
		voters = d.settledVoters()
		return voters != nil
	})
	return voters
}

func (d *Deployment) settledVoters() (voters []*Instance) {
	staying := slices.DeleteFunc(d.Instances(), func(i *Instance) bool { return i.hasLeft.Load() })
	want, led := min(d.cfg.Voters, max(1, len(staying))), false // the last voter keeps its vote
	for _, i := range d.running {
		if i.warp.Paused() {
			return nil
		}
		m := i.core.Metrics(context.Background())
		switch waiting := autopilot.Reason(m.Instance.Waiting); {
		case !m.Ready || !chans.IsClosed(i.Ready()) || waiting != "" && waiting != autopilot.NoSuccessor:
			return nil
		case m.Instance.Role == "client":
		case m.Instance.Role != "voter" || m.Raft.Voters != want || m.Raft.Learners != 0:
			return nil
		case m.Raft.IsLeader:
			voters, led = slices.Insert(voters, 0, i), true
		default:
			voters = append(voters, i)
		}
	}
	if !led || len(voters) != want {
		return nil
	}
	return voters
}

func (d *Deployment) await(what string, holds func() bool) {
	d.tb.Helper()
	limit := 2*patience + d.cfg.VoterGrace
	if d.cfg.Arbiter {
		limit += 2 * cmp.Or(d.cfg.ArbiterGrace, time.Minute)
	}
	for begun := time.Now(); !holds(); <-time.After(100 * time.Millisecond) {
		if time.Since(begun) > limit {
			d.tb.Fatalf("testcluster: no %s within %v", what, limit)
		}
	}
}
