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
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/localclient"
	"github.com/raftlock/raftlock/internal/serve/monitor"
	"github.com/raftlock/raftlock/internal/serve/watchlog"
	"github.com/raftlock/raftlock/metrics"
)

// Node is one member of a lock cluster. All methods may be called concurrently.
//
// Close ends all its goroutines:
//
//	goroutine    how many                          package
//	loop         1; it owns raft and the table     internal/consensus/loop
//	appender     1; it writes the log              internal/consensus/loop
//	snapshot     1 while one is written            internal/consensus/loop
//	outbox       2 per peer, and 2 per stream      internal/cluster/peers
//	receiver     1 per stream that a peer opens    the Transport
//	transfer     1 per snapshot that is sent       internal/cluster/peers
//	answers      up to 2 while a snapshot comes    internal/cluster/peers
//	dialer       1 per member that has not come    internal/cluster/peers
//	admission    1 per hello of a new member       internal/cluster/peers
//	matcher      1 while patterns are watched      internal/serve/watchlog
//	withdrawal   1 per call that was given up      internal/serve/localclient
//	survey       1 per member, for a status        internal/serve/localclient
//	reporter     1 while a nested call waits long  internal/call/diagnostics
//	monitor      1 while it has reports, and 1     internal/serve/monitor
//	             per message that is under way
type Node struct {
	cfg       Config
	life      *lifetime.Lifetime
	bootstrap *bootstrap.Bootstrap
	loop      *loop.Loop
	peers     *peers.Peers
	local     *localclient.Member
	watchers  *watchlog.Log
	recorder  *observe.Recorder
	monitor   *monitor.Monitor

	storedTerm uint64 // what the storage had at Open

	done chan struct{} // closed when everything has ended

	mu       sync.Mutex
	err      error // what has ended the member
	closeErr error // of closing transport and storage
	closing  bool
}

// closeLimit bounds Close. The others bound its first two parts.
const (
	closeLimit    = 5 * time.Second
	withdrawLimit = time.Second
	handOverLimit = 2 * time.Second
)

// Open starts a member on its storage and transport, which the Node owns from
// the call on, also when it returns an error. It reads the log back, which may
// take a while, and returns without waiting for the other members; see Ready.
// The same call serves the first start and every restart. If InitialCluster does not fit
// the log, or the log has removed this member, Open asks the others for up to 8 s whether the
// members have changed meanwhile.
//
// The first start needs all initial members up at some time together; a restart
// needs a majority. Errors: a fault in cfg, or one around ErrCorrupt, ErrLocked,
// ErrWrongCluster, ErrRemoved or ErrDiskLost.
func Open(cfg Config) (*Node, error) {
	cfg.setDefaults()
	n, found, err := open(cfg)
	if err != nil {
		closeQuietly(&cfg)
		return nil, err
	}
	go n.run(found)
	return n, nil
}

// open reads the storage, and connects the parts of a member.
func open(cfg Config) (*Node, *bootstrap.Recovered, error) {
	if err := cfg.validate(); err != nil {
		return nil, nil, err
	}
	manager, managed := cfg.Transport.(peers.Manager)
	boot := &bootstrap.Config{
		Name: cfg.Name, ClusterName: cfg.ClusterName, InitialCluster: cfg.InitialCluster, ClientAddress: cfg.ClientAddress,
		Storage: cfg.Storage, Clock: clock.Of(cfg.Storage).Shared(), Newest: command.NewestFormat, NewTable: NewStateMachine, JoinOnly: managed,
	}
	start, found, err := bootstrap.Open(boot)
	if err != nil {
		return nil, nil, err
	}
	n := &Node{cfg: cfg, bootstrap: start, storedTerm: found.Hard.GetTerm(), done: make(chan struct{})}
	n.life = lifetime.New(boot.Clock, logname.With(cfg.Logger, cfg.Name).With("member", cfg.Name))
	n.recorder = observe.New(n.life.Clock, n.life.Logger)
	n.loop = loop.New(loop.Config{
		Life: n.life, Storage: cfg.Storage, Tick: cfg.TickInterval, RequestTimeout: cfg.RequestTimeout, Recorder: n.recorder,
		Rest: loop.RestOf(cfg.Storage),
	})
	network := peers.Config{
		Life: n.life, Loop: n.loop, Bootstrap: start, Boot: boot, Stored: found.Committed(),
		Recorder: n.recorder, Report: func() ([]byte, error) { return n.local.Report() },
		Diagnose:        func(request []byte) ([]byte, error) { return n.monitor.Receive(request) },
		ElectionTimeout: time.Duration(cfg.ElectionTicks) * cfg.TickInterval, Readmit: cfg.Readmit, Manager: manager,
	}
	if cfg.Transport != nil {
		network.Dial = func(ctx context.Context, addr string) (peers.Stream, error) { return cfg.Transport.Dial(ctx, addr) }
	}
	n.peers = peers.New(network)
	if managed {
		manager.Attach(n.loop, start)
	}
	n.monitor = monitor.New(monitor.Config{
		Name: cfg.Name, Life: n.life, Loop: n.loop, Recorder: n.recorder, Leader: n.peers.Leader, Send: n.peers.SendDiagnostics,
	})
	n.watchers = watchlog.New(n.life, cfg.Limits.Pending, match)
	n.local = localclient.New(localclient.Config{
		Name: cfg.Name, Life: n.life, Loop: n.loop, Limits: (*replica.Limits)(&n.cfg.Limits),
		Tick: cfg.TickInterval, RequestTimeout: cfg.RequestTimeout, Leader: n.peers.Leader, Watchers: n.watchers,
		AskPeer: n.peers.AskForReport, Suspects: n.peers.Suspects, Warnings: cfg.Warnings, Recorder: n.recorder,
		ElectionTimeout: network.ElectionTimeout, Monitor: n.monitor,
	})
	if misfit := found.CheckNames(boot); misfit != nil {
		excuses := func(answer *bootstrap.Hello) bool { return start.Excuses(found, answer) }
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

// closeQuietly lets go of what a failed Open had been given; the error of Open
// says what matters.
func closeQuietly(cfg *Config) {
	if cfg.Transport != nil {
		_ = cfg.Transport.Close()
	}
	if cfg.Storage != nil {
		_ = cfg.Storage.Close()
	}
}

// Client returns a client of this member: in process, without the network where
// this member leads, one hop away where it does not. It follows the leader. Each
// call gives a client of its own, whose Close closes only itself.
func (n *Node) Client() client.Client { return n.local.NewClient() }

// Ready is closed when the member can serve: it has met a leader and has applied
// all that was committed by then.
func (n *Node) Ready() <-chan struct{} { return n.loop.Ready() }

// Done is closed when the member has ended, by Close or by a failure.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err is nil while the member runs and after Close; otherwise it is what ended
// it: an error of the disk, ErrDiskLost, ErrUnknownFormat.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// IsLeader reports whether this member is raft's leader. It is for operators
// and tests; to elect one of your own processes, hold a lock.
func (n *Node) IsLeader() bool { return n.loop.Leader().Leads }

// Leader returns the name of raft's leader and the address where it serves
// clients, as far as this member knows; both are empty when there is none,
// or while this member cannot reach it.
func (n *Node) Leader() (name, clientAddress string) { return n.peers.Leader() }

// ClusterID returns the id that the cluster got when it was made, in hexadecimal;
// "" until this member knows of the first election. Before that, the first start may
// begin anew, with another id. It tells apart clusters of the same name.
func (n *Node) ClusterID() string {
	id := n.bootstrap.Identity()
	// Clients keep the first id that they hear. An election shows that a majority was started.
	elected := id.Joined || max(n.storedTerm, n.loop.Term()) > 1
	if !id.Started || !elected {
		return ""
	}
	return fmt.Sprintf("%016x", id.ClusterID)
}

// Metrics returns what this member has measured. Give the node to prommetrics.NewMember
// to export that to Prometheus. It also works after Close, and returns when ctx ends.
func (n *Node) Metrics(ctx context.Context) metrics.Member { return n.local.Metrics(ctx) }

// StateHash returns a hash of the lock table and the members, and the index of the
// last entry in it: at one index it is equal on all members. It returns ctx's error, or
// ErrClosed.
func (n *Node) StateHash(ctx context.Context) (index, hash uint64, err error) {
	type state struct{ index, hash uint64 }
	s, err := loop.Look(ctx, n.loop, func(r *replica.Replica) state { return state{r.Status().Applied, r.StateHash()} })
	return s.index, s.hash, err
}

// Close hands the leadership to another member, fails what is pending with
// ErrClosed, and lets go of transport and storage. It takes at most 5 s; it
// releases no lock. Close returns the first error of letting go; a second Close
// waits for the first and returns the same. Before all that, it waits up to 1 s
// until cancelled calls are withdrawn. Helpers such as client.Hold withdraw as they return:
// let those return first, or a grant may keep its TTL.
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

// run is the life of the member.
func (n *Node) run(found *bootstrap.Recovered) {
	defer close(n.done)
	err := n.life.Guard(func() error { return n.serve(found) })
	if err == nil {
		err = context.Cause(n.life.Ctx)
	}
	n.life.End(err)
	switch {
	case errors.Is(err, ErrClosed):
		err = nil
	case errors.Is(err, ErrRemoved): // an operator has asked for that
		n.life.Logger.Info("shutting down: this member was removed from the cluster", "reason", err)
	default:
		n.life.Logger.Error("member failed", "error", err)
	}
	n.mu.Lock()
	n.err = err
	n.mu.Unlock()
	n.loop.Close(err)
	closeErr := n.release(err)
	n.mu.Lock()
	n.closeErr = closeErr
	n.mu.Unlock()
}

// serve waits for the cluster's first start, and then runs the replica until the member
// is to end.
func (n *Node) serve(found *bootstrap.Recovered) error {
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
	*found = bootstrap.Recovered{} // what was read must not stay in memory when the log is cut
	return n.loop.Run(cfg, n.peers)
}

func (n *Node) replicaConfig(log *raft.MemoryStorage, found *bootstrap.Recovered) replica.Config {
	id := n.bootstrap.Identity()
	return replica.Config{
		Self: id.NodeID(), Smallest: membership.Names(id.Members)[0] == id.Name, Cluster: id.ClusterID,
		Log: log, Table: NewStateMachine(), State: found.State, Roster: found.Members,
		Known: found.Newest(id), Met: n.bootstrap.Formats(),
		Tick: n.cfg.TickInterval, ElectionTicks: n.cfg.ElectionTicks, RequestTimeout: n.cfg.RequestTimeout,
		Limits: (*replica.Limits)(&n.cfg.Limits), Compaction: n.cfg.compaction(), FreeBytes: n.cfg.FreeBytes,
		Newest: command.NewestFormat, Seed: bootstrap.RandomID(), Logger: n.life.Logger, Watchers: n.watchers, Recorder: n.recorder,
	}
}

// release closes transport and storage, when nothing uses them any more. why is what has
// ended the member.
func (n *Node) release(why error) error {
	var errs []error
	if n.cfg.Transport != nil {
		if err := n.cfg.Transport.Close(); err != nil {
			errs = append(errs, fmt.Errorf("close transport: %w", err))
		}
	}
	n.life.Wait()
	if errors.Is(why, bootstrap.ErrSplit) {
		if err := n.bootstrap.MarkSplit(); err != nil {
			errs = append(errs, err)
		}
	}
	if err := n.cfg.Storage.Close(); err != nil && why == nil {
		errs = append(errs, fmt.Errorf("close storage: %w", err))
	}
	return errors.Join(errs...)
}
