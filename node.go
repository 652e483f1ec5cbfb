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
	"github.com/raftlock/raftlock/internal/model/command"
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
// A node has only its Config. With an arbiter or Join, package embed runs it inside an instance
// (internal/join/instance), which lends it a disk and a peer port. Through Config.Hooks, the instance also gives
// it the other members' addresses and the instance's health, and forbids it to form a cluster or add members.
// In return, the instance gets the loop and the backends for lock calls. A node never sees the arbiter's record:
// only the instance's keeper (internal/join/arbitration) changes that, and tells the loop how long it may lead.
//
// It runs the following goroutines, all of which Close stops:
//
//	goroutine    how many                          package
//	loop         1; it owns raft and the table     internal/consensus/loop
//	appender     1; it writes the log              internal/consensus/loop
//	snapshot     1 while one is written            internal/consensus/loop
//	outbox       2 per peer, and 2 per stream      internal/cluster/peers
//	receiver     1 per stream that a peer opens    the Transport
//	transfer     1 per snapshot that is sent       internal/cluster/peers
//	answers      up to 2 per incoming snapshot     internal/cluster/peers
//	dialer       1 per member not yet joined       internal/cluster/peers
//	admission    1 per request to join             internal/cluster/peers
//	matcher      1 while patterns are watched      internal/serve/watchlog
//	withdrawal   1 per abandoned call              internal/serve/nodebackend
//	survey       1 per member, for a status        internal/serve/nodebackend
//	reporter     1 while a nested call waits long  internal/call/diagnostics
//	monitor      1 while it has reports, and 1     internal/serve/monitor
//	             per message in flight
type Node struct {
	cfg       Config
	life      *lifetime.Lifetime
	bootstrap *startup.Bootstrap
	loop      *loop.Loop
	peers     *peers.Peers
	local     *nodebackend.Member
	watchers  *watchlog.Log
	recorder  *observe.Recorder
	monitor   *monitor.Monitor

	storedTerm uint64 // the raft term that was on disk at Open

	done chan struct{} // closed when all goroutines have ended

	mu       sync.Mutex
	err      error // why the member has failed, or nil
	closeErr error // the result of closing the transport and the storage
	closing  bool
}

// closeLimit bounds Close as a whole. Within it, withdrawLimit bounds the wait for cancelled calls, and handOverLimit
// the transfer of the leadership.
const (
	closeLimit    = 5 * time.Second
	withdrawLimit = time.Second
	handOverLimit = 2 * time.Second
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
	n, found, err := open(cfg)
	if err != nil {
		closeQuietly(&cfg)
		return nil, explain(err)
	}
	go n.run(found)
	return n, nil
}

// open reads the storage, and connects the parts of a member.
func open(cfg Config) (*Node, *startup.Recovered, error) {
	if err := cfg.validate(); err != nil {
		return nil, nil, err
	}
	hooks := &cfg.Hooks
	boot := &startup.Config{
		Name: cfg.Name, ClusterName: cfg.ClusterName, InitialCluster: cfg.InitialCluster, ClientAddress: cfg.ClientAddress,
		Storage: cfg.Storage, Clock: hooks.Clock.Shared(), Newest: command.NewestFormat, NewTable: NewStateMachine, JoinOnly: hooks.JoinOnly,
	}
	start, found, err := startup.Open(boot)
	if err != nil {
		return nil, nil, err
	}
	n := &Node{cfg: cfg, bootstrap: start, storedTerm: found.Hard.GetTerm(), done: make(chan struct{})}
	n.life = lifetime.New(boot.Clock, logname.With(cfg.Logger, cfg.Name).With("member", cfg.Name))
	n.recorder = observe.New(n.life.Clock, n.life.Logger)
	n.loop = loop.New(loop.Config{
		Life: n.life, Storage: cfg.Storage, Tick: cfg.TickInterval, RequestTimeout: cfg.RequestTimeout, Recorder: n.recorder,
		Rest: hooks.Rest,
	})
	network := peers.Config{
		Life: n.life, Loop: n.loop, Bootstrap: start, Boot: boot, Stored: found.Committed(),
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
		ElectionTimeout: network.ElectionTimeout, Monitor: n.monitor, Conditions: hooks.Conditions,
	})
	if hooks.Opened != nil {
		hooks.Opened(nodehooks.Parts{Loop: n.loop, Identity: start.Identity, NewBackend: n.local.NewBackend})
	}
	// InitialCluster differs from the members in the log. That is a mistake, unless a peer confirms that the membership
	// has changed while this member was down.
	if misfit := found.CheckNames(boot); misfit != nil {
		excuses := func(answer *startup.Hello) bool { return start.Excuses(found, answer) }
		if behind, refused := n.peers.AnyAnswer(excuses); !behind {
			err := cmp.Or(refused, misfit)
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
	return n, found, nil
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
	// Clients keep the first id that they hear. An election shows that a majority was started.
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
	s, err := loop.Look(ctx, n.loop, func(r *replica.Replica) state { return state{r.Status().Applied, r.StateHash()} })
	return s.index, s.hash, err
}

// Close shuts the member down, which takes at most 5 s. It waits up to 1 s for cancelled calls to
// be withdrawn, transfers the leadership, fails pending calls with [ErrClosed], and closes the
// transport and the storage. It returns the first error from closing those. Further calls wait for
// the first, and return the same result.
//
// Close does not release any locks. Helpers such as client.Hold withdraw their requests when they
// return, so let them return first. Otherwise a lock may stay held until its TTL expires.
func (n *Node) Close() error {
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
func (n *Node) run(found *startup.Recovered) {
	defer close(n.done)
	err := n.life.Guard(func() error { return n.runReplica(found) })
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
func (n *Node) runReplica(found *startup.Recovered) error {
	if why := n.bootstrap.Obstacle(); why != "" {
		n.loop.Explain(why)
	}
	if !n.bootstrap.Identity().Started {
		if err := n.bootstrap.Run(n.life.Ctx, n.cfg.TickInterval, n.peers.Ask, n.peers.Stuck); err != nil {
			return err
		}
	}
	log, err := found.Log(n.bootstrap.Identity())
	if err != nil {
		return err
	}
	cfg := n.replicaConfig(log, found)
	*found = startup.Recovered{} // drop the loaded entries, so that compaction can free them
	return n.loop.Run(cfg, n.peers)
}

func (n *Node) replicaConfig(log *raft.MemoryStorage, found *startup.Recovered) replica.Config {
	id := n.bootstrap.Identity()
	return replica.Config{
		Self: id.NodeID(), Smallest: membership.Names(id.Members)[0] == id.Name, Cluster: id.ClusterID,
		Log: log, Table: NewStateMachine(), State: found.State, Roster: found.Members,
		Known: found.Newest(id), Met: n.bootstrap.Formats(),
		Tick: n.cfg.TickInterval, ElectionTicks: n.cfg.ElectionTicks, RequestTimeout: n.cfg.RequestTimeout,
		Limits: (*replica.Limits)(&n.cfg.Limits), Compaction: n.cfg.compaction(), FreeBytes: n.cfg.FreeBytes,
		Newest: command.NewestFormat, Seed: startup.RandomID(), Logger: n.life.Logger, Watchers: n.watchers, Recorder: n.recorder,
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
		if err := n.bootstrap.MarkSplit(); err != nil {
			errs = append(errs, err)
		}
	}
	if err := n.cfg.Storage.Close(); err != nil && why == nil {
		errs = append(errs, fmt.Errorf("close storage: %w", err))
	}
	return errors.Join(errs...)
}
