package raftlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/errtext"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/monitor"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/serve/nodehooks"
	"github.com/raftlock/raftlock/internal/serve/watchlog"
	"github.com/raftlock/raftlock/metrics"
)

// This file holds Node, which connects the parts of one member: the lock table (statemachine.go), raft, the disk
// (storage.go) and the network (transport.go). config.go has its settings, and members.go changes the membership.
//
// A call takes this path. Node.Client passes it to the loop, which is the one goroutine that owns raft and the table
// (internal/consensus/loop). A follower's loop forwards the call to the leader. The leader batches the pending calls
// into one log entry, and adds a timestamp. When a quorum has stored that entry, each member applies it to its table,
// and the leader answers the calls.
//
// After a restart, Open loads the last snapshot and the log, and the member catches up through raft. A member that has
// lost its disk must join again under a new ID, because it has forgotten its votes.

// A Node is one member of a lock cluster. It is safe for concurrent use.
//
// Most programs do not open a Node themselves. Package embed does that, and sets up its storage and its transport.
//
// A node neither discovers its peers nor chooses the voters. If the cluster does that automatically, a layer above
// the node (internal/join/instance) decides when this process is a member, and controls the node through
// Config.Hooks. That layer also uses the arbiter, which is the row in a database through which the processes find
// each other. The node never reads that row. It is only told for how long it may be the leader.
//
// A node runs these goroutines, and Close stops all of them:
//
//	task                           how many                        package
//	run raft and the lock table    1                               internal/consensus/loop
//	write the log                  1                               internal/consensus/loop
//	write a snapshot               at most 1                       internal/consensus/loop
//	send to a peer                 2 per peer, and 2 per stream    internal/cluster/peers
//	receive from a peer            1 per incoming stream           the Transport
//	send a snapshot                1 per snapshot                  internal/cluster/peers
//	acknowledge snapshot chunks    up to 2 per snapshot            internal/cluster/peers
//	dial a new member              1 per member, until it joins    internal/cluster/peers
//	admit a new member             1 per request to join           internal/cluster/peers
//	match changes to watchers      1 while patterns are watched    internal/serve/watchlog
//	withdraw a cancelled call      1 per call                      internal/serve/nodebackend
//	ask a member for its status    1 per member                    internal/serve/nodebackend
//	report waits and lost locks    at most 1                       internal/call/diagnostics
//	look for deadlocks             at most 1                       internal/serve/monitor
//	exchange diagnostics           1 per message in flight         internal/serve/monitor
type Node struct {
	cfg       Config
	life      *lifetime.Lifetime  // starts the goroutines, and cancels them when the member stops
	bootstrap *startup.Bootstrap  // agrees with the peers on the IDs of the cluster and its members
	loop      *loop.Loop          // runs raft and the lock table
	peers     *peers.Peers        // the streams to the other members
	local     *nodebackend.Member // passes the calls of clients to the loop
	watchers  *watchlog.Log       // wakes the calls that wait for a lock to change
	recorder  *observe.Recorder   // collects metrics
	monitor   *monitor.Monitor    // detects deadlocks, and keeps the history for the status page

	storedTerm uint64 // the raft term that was on disk at Open

	done chan struct{} // closed when all goroutines have ended

	mu       sync.Mutex
	err      error // why the member has failed, or nil
	closeErr error // the result of closing the transport and the storage
	closing  bool
}

// The timeouts of Close.
const (
	closeLimit    = 5 * time.Second // in total
	withdrawLimit = time.Second     // for taking cancelled calls out of their queues
	handOverLimit = 2 * time.Second // for transferring the leadership
)

// Open starts or restarts a member. It takes ownership of cfg.Storage and cfg.Transport, even if it
// fails. It reads the log, which may take a while, and returns without waiting for the other
// members; see [Node.Ready]. If InitialCluster does not match the log, or the log says that this
// member was removed, Open first spends up to 8 s asking the others whether the membership has
// changed.
//
// To bootstrap a cluster, all initial members must be running at the same time. After that, a
// quorum is enough.
//
// Open returns an error if cfg is invalid. The error may also wrap [ErrCorrupt], [ErrLocked],
// [ErrWrongCluster], [ErrRemoved] or [ErrDiskLost].
func Open(cfg Config) (*Node, error) {
	cfg.setDefaults()
	n, stored, err := open(cfg)
	if err != nil {
		closeQuietly(&cfg)
		return nil, explain(err)
	}
	go n.run(stored)
	return n, nil
}

// open connects the parts of a member. It also returns what it has read from the storage.
func open(cfg Config) (*Node, *startup.Recovered, error) {
	if err := cfg.validate(); err != nil {
		return nil, nil, err
	}
	hooks := &cfg.Hooks
	startupConfig := &startup.Config{
		Name: cfg.Name, ClusterName: cfg.ClusterName, InitialCluster: cfg.InitialCluster, ClientAddress: cfg.ClientAddress,
		Storage: cfg.Storage, Clock: hooks.Clock.Shared(), NewTable: NewStateMachine, JoinOnly: hooks.JoinOnly,
	}
	bootstrap, stored, err := startup.Open(startupConfig)
	if err != nil {
		return nil, nil, err
	}
	n := &Node{cfg: cfg, bootstrap: bootstrap, storedTerm: stored.Hard.GetTerm(), done: make(chan struct{})}
	n.life = lifetime.New(startupConfig.Clock, logname.With(cfg.Logger, cfg.Name).With("member", cfg.Name))
	n.recorder = observe.New(n.life.Clock, n.life.Logger)
	n.loop = loop.New(loop.Config{
		Life: n.life, Storage: cfg.Storage, Tick: cfg.TickInterval, RequestTimeout: cfg.RequestTimeout, Recorder: n.recorder,
		Rest: hooks.Rest, BootClock: hooks.BootClock, LastStop: hooks.LastStop, Stopped: hooks.Stopped,
	})
	network := peers.Config{
		Life: n.life, Loop: n.loop, Bootstrap: bootstrap, Boot: startupConfig, Stored: stored.Committed(),
		Recorder: n.recorder, Report: func() ([]byte, error) { return n.local.Report() },
		Diagnose:        func(request []byte) ([]byte, error) { return n.monitor.Receive(request) },
		ElectionTimeout: time.Duration(cfg.ElectionTicks) * cfg.TickInterval, Readmit: cfg.Readmit, AddressOf: hooks.AddressOf,
	}
	if cfg.Transport != nil {
		network.Dial = func(ctx context.Context, addr string) (peers.Stream, error) { return cfg.Transport.Dial(ctx, addr) }
	}
	n.peers = peers.New(network)
	n.monitor = monitor.New(monitor.Config{
		Name: cfg.Name, Life: n.life, Loop: n.loop, Recorder: n.recorder, Leader: n.peers.Leader, Send: n.peers.SendDiagnostics,
	})
	n.watchers = watchlog.New(n.life, cfg.Limits.Pending, match)
	n.local = nodebackend.New(nodebackend.Config{
		Name: cfg.Name, Life: n.life, Loop: n.loop, Limits: (*replica.Limits)(&n.cfg.Limits),
		Tick: cfg.TickInterval, RequestTimeout: cfg.RequestTimeout, Leader: n.peers.Leader, Watchers: n.watchers,
		AskPeer: n.peers.AskForReport, Suspects: n.peers.Suspects, Warnings: cfg.Warnings, Recorder: n.recorder,
		ElectionTimeout: network.ElectionTimeout, Monitor: n.monitor, Standing: hooks.Standing, Leases: hooks.Leases, PassOn: hooks.PassOn,
	})
	if hooks.Opened != nil {
		hooks.Opened(nodehooks.Parts{Loop: n.loop, Identity: bootstrap.Identity, NewBackend: n.local.NewBackend})
	}
	// If InitialCluster differs from the members in the log, the configuration is wrong. The exception is a log that is
	// outdated, because the membership has changed while this member was down. Only a peer can confirm that.
	if mismatch := stored.CheckNames(startupConfig); mismatch != nil {
		showsChange := func(answer *startup.Hello) bool { return bootstrap.Excuses(stored, answer) }
		if outdated, refusal := n.peers.AnyAnswer(showsChange); !outdated {
			err := cmp.Or(refusal, mismatch)
			n.life.End(err)
			return nil, nil, err
		}
	}
	if cfg.Transport != nil {
		if err := cfg.Transport.Serve(func(s PeerStream) { n.peers.Accept(s) }); err != nil {
			n.life.End(err)
			return nil, nil, fmt.Errorf("serve peers: %w", err)
		}
	}
	return n, stored, nil
}

// explain makes the error that has stopped a member readable for an operator, and adds advice.
func explain(err error) error { return errtext.Tidy(codec.Advise(err)) }

// closeQuietly closes the transport and the storage after Open has failed. It ignores their errors, because Open
// reports the cause.
func closeQuietly(cfg *Config) {
	if cfg.Transport != nil {
		_ = cfg.Transport.Close()
	}
	if cfg.Storage != nil {
		_ = cfg.Storage.Close()
	}
}

// Client returns a new in-process client. Its calls are handled locally if this member is the
// leader, and are otherwise forwarded to the current leader. Closing it does not affect the node or
// other clients.
func (n *Node) Client() client.Client { return n.local.NewClient() }

// Ready returns a channel that is closed once the member can serve calls: it has reached a leader,
// and applied everything that was committed at that time.
func (n *Node) Ready() <-chan struct{} { return n.loop.Ready() }

// Done returns a channel that is closed when the member has been closed or has failed.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that caused the member to fail, such as a disk error, [ErrDiskLost] or
// [ErrUnknownFormat]. It returns nil while the member is running, and after a normal Close.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// IsLeader reports whether this member is the raft leader. It is meant for monitoring and tests. To
// elect a leader among your own processes, hold a lock, for example with [client.Lead].
func (n *Node) IsLeader() bool { return n.loop.Leader().Leads }

// Leader returns the name and client address of the raft leader, as far as this member knows. Both
// are empty if there is no leader, or if this member cannot reach it.
func (n *Node) Leader() (name, clientAddress string) { return n.peers.Leader() }

// ClusterID returns the hexadecimal ID that the cluster received at bootstrap, which distinguishes
// clusters of the same name. It returns "" until this member has learned of the first election,
// because until then the bootstrap may restart with a different ID.
func (n *Node) ClusterID() string {
	id := n.bootstrap.Identity()
	// A client rejects any other ID than the first that it gets, so the ID must be final. It is final once a quorum has
	// finished the bootstrap. A term above 1 proves that, and so does having joined a running cluster.
	elected := id.Joined || max(n.storedTerm, n.loop.Term()) > 1
	if !id.Started || !elected {
		return ""
	}
	return fmt.Sprintf("%016x", id.ClusterID)
}

// Metrics returns the member's current metrics. It returns early if ctx is done, and may be called
// after Close. To export the metrics to Prometheus, use prommetrics.NewMember.
func (n *Node) Metrics(ctx context.Context) metrics.Member { return n.local.Metrics(ctx) }

// StateHash returns a hash of the lock table and the membership, and the index of the last log
// entry that it covers. All members have the same hash at the same index. The error is either that
// of ctx, or [ErrClosed].
func (n *Node) StateHash(ctx context.Context) (index, hash uint64, err error) {
	type state struct{ index, hash uint64 }
	s, err := n.loop.Look(ctx, func(r *replica.Replica) state { return state{r.Status().Applied, r.StateHash()} })
	return s.index, s.hash, err
}

// Close shuts the member down, which takes at most 5 s. It waits up to 1 s for cancelled calls to
// be withdrawn, transfers the leadership, fails pending calls with [ErrClosed], and closes the
// transport and the storage. It returns the first error from closing those. Further calls wait for
// the first, and return the same result.
//
// Before that, Close waits for work under a lock, and for its release, by [the rule by which all
// work ends]. Close releases no lock that is still in use.
//
// [the rule by which all work ends]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#how-work-ends
func (n *Node) Close() error {
	n.local.AwaitReleases()
	limit := n.life.Clock.NewTimer(closeLimit)
	defer limit.Stop()
	n.mu.Lock()
	first := !n.closing
	n.closing = true
	n.mu.Unlock()
	if first {
		n.local.AwaitWithdrawals(withdrawLimit)
		n.loop.HandOver(handOverLimit)
		n.life.End(ErrClosed)
	}
	select {
	case <-n.done:
	case <-limit.C:
		return fmt.Errorf("close: the storage or the transport did not close within %v", closeLimit)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.closeErr
}

// run serves until the member is closed or fails, and then releases its resources.
func (n *Node) run(stored *startup.Recovered) {
	defer close(n.done)
	err := n.life.Guard(func() error { return n.runReplica(stored) })
	if err == nil {
		err = context.Cause(n.life.Ctx)
	}
	n.life.End(err)
	switch err = explain(err); {
	case errors.Is(err, ErrClosed):
		err = nil
	case errors.Is(err, ErrRemoved): // not a failure, because an operator has removed it
		n.life.Logger.Info("shutting down: this member was removed from the cluster", "reason", err)
	default:
		n.life.Logger.Error("member failed", "error", err)
	}
	n.mu.Lock()
	n.err = err
	n.mu.Unlock()
	n.loop.Close(err)
	closeErr := n.closeResources(err)
	n.mu.Lock()
	n.closeErr = closeErr
	n.mu.Unlock()
}

// runReplica waits until a new cluster is bootstrapped, or a new member is admitted. Then it runs the loop until the
// member stops.
func (n *Node) runReplica(stored *startup.Recovered) error {
	if why := n.bootstrap.Obstacle(); why != "" {
		n.loop.Explain(why) // the health status then says why the member cannot start
	}
	if !n.bootstrap.Identity().Started {
		if err := n.bootstrap.Run(n.life.Ctx, n.cfg.TickInterval, n.peers.Ask, n.peers.Stuck); err != nil {
			return err
		}
	}
	log, err := stored.Log(n.bootstrap.Identity())
	if err != nil {
		return err
	}
	cfg := n.replicaConfig(log, stored)
	*stored = startup.Recovered{} // drop the loaded entries, so that compaction can free them
	return n.loop.Run(cfg, n.peers)
}

func (n *Node) replicaConfig(log *raft.MemoryStorage, stored *startup.Recovered) replica.Config {
	id := n.bootstrap.Identity()
	return replica.Config{
		Self: id.NodeID(), Smallest: membership.Names(id.Members)[0] == id.Name, Cluster: id.ClusterID,
		Log: log, Table: NewStateMachine(), State: stored.State, Roster: stored.Members,
		Known: stored.Newest(id),
		Tick:  n.cfg.TickInterval, ElectionTicks: n.cfg.ElectionTicks, RequestTimeout: n.cfg.RequestTimeout,
		Limits: (*replica.Limits)(&n.cfg.Limits), Compaction: n.cfg.compaction(), FreeBytes: n.cfg.FreeBytes,
		Seed: startup.RandomID(), Logger: n.life.Logger, Watchers: n.watchers, Recorder: n.recorder,
	}
}

// closeResources closes the transport, waits for all goroutines, and closes the storage. why is the error that has
// stopped the member, or nil.
func (n *Node) closeResources(why error) error {
	var errs []error
	if n.cfg.Transport != nil {
		if err := n.cfg.Transport.Close(); err != nil {
			errs = append(errs, fmt.Errorf("close transport: %w", err))
		}
	}
	n.life.Wait()
	if errors.Is(why, startup.ErrSplit) {
		// This member has bootstrapped a second cluster beside the real one. Record that for its next start.
		if err := n.bootstrap.MarkSplit(); err != nil {
			errs = append(errs, err)
		}
	}
	if err := n.cfg.Storage.Close(); err != nil && why == nil {
		errs = append(errs, fmt.Errorf("close storage: %w", err))
	}
	return errors.Join(errs...)
}
