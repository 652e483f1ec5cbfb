package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/consensus/raftlog"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/storage"
)

// harness runs replicas on one goroutine: the test decides when time passes, whose
// disk works, and which messages arrive. Time is the harness's own; nothing in it
// reads a clock.
type harness struct {
	t     *testing.T
	now   time.Time
	nodes []*testNode
	late  []lateMessage
}

// lateMessage is on its way from or to a node with a lag.
type lateMessage struct {
	*raftpb.Message
	due time.Time
}

const (
	testTick          = 10 * time.Millisecond
	testElectionTicks = 10
	testElection      = testElectionTicks * testTick
)

type testNode struct {
	id      uint64
	r       *Replica
	log     *raft.MemoryStorage
	limits  Limits
	inbox   []*raftpb.Message
	calls   []testForward
	appends []*raftpb.Message
	written uint64 // append messages that are durable
	life    uint64 // counts the starts that are to be told apart
	session uint64 // of its stream for calls; 0 is 1

	cut      bool          // nothing from or to it arrives
	cutFrom  uint64        // nothing from or to that node arrives
	deaf     bool          // nothing arrives
	stopped  bool          // it takes no turns: SIGSTOP
	slept    time.Duration // its clock stood still for so long
	lag      time.Duration // of each message of raft from or to it
	diskHung bool
	mayEnd   bool // its removal stops it, and does not fail the test
	// refuses is a type of message that does not arrive here.
	refuses raftpb.MessageType
}

type testForward struct {
	from uint64
	msg  frame.Forward
}

func newHarness(t *testing.T, size int) *harness {
	l := &harness{t: t, now: time.Unix(1_000_000, 0)}
	voters := make([]uint64, size)
	for i := range voters {
		voters[i] = uint64(i + 1)
	}
	for _, id := range voters {
		l.nodes = append(l.nodes, &testNode{id: id, log: testLog(voters)})
	}
	// The first one last: it campaigns as soon as it starts, and is heard.
	for _, n := range slices.Backward(l.nodes) {
		l.boot(n)
	}
	return l
}

var (
	testCompaction = Compaction{MinLog: FixedLog(64 << 20), KeepLog: FixedLog(64 << 20)}
	testLimits     = Limits{
		MinTTL: 100 * time.Millisecond, MaxTTL: 24 * time.Hour, DefaultTTL: 30 * time.Second, DefaultWait: time.Minute, MaxWait: 24 * time.Hour,
		LockWaiters: 10_000, Locks: 4_000_000, Waiters: 1_000_000, Bytes: 2 << 30, Pending: 65_536,
	}
)

func testLog(voters []uint64) *raft.MemoryStorage {
	log := raft.NewMemoryStorage()
	index, term := uint64(snapshot.FirstIndex), uint64(1)
	_ = log.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: &raftpb.ConfState{Voters: voters}, Index: &index, Term: &term,
	}})
	_ = log.SetHardState(&raftpb.HardState{Term: &term, Commit: &index})
	return log
}

// boot starts a node, or starts it again with what its log holds.
func (l *harness) boot(n *testNode) {
	l.t.Helper()
	n.limits = cmp.Or(n.limits, testLimits)
	r, err := New(Config{
		Self: n.id, Smallest: n.id == 1, Log: n.log, Table: NewTable(), Seed: 1000*n.id + n.life<<32, Compaction: testCompaction,
		ElectionTicks: testElectionTicks, Tick: testTick, RequestTimeout: 30 * time.Second,
		Limits: &n.limits, Logger: slog.New(slog.DiscardHandler),
		Roster: n.roster(),
	})
	if err != nil {
		l.t.Fatal(err)
	}
	n.r = r
	n.inbox, n.calls, n.appends, n.written = nil, nil, nil, 0
	r.Begin(l.clockOf(n))
	for _, other := range l.nodes {
		if other != n {
			r.OutboundUp(other.id, Cargo{Raft: true, Calls: true})
			r.InboundUp(other.id, 1, Cargo{Raft: true, Calls: true})
		}
	}
	l.settle()
}

// roster is who the cluster was made of: all voters of the log's first state.
func (n *testNode) roster() *membership.Roster {
	_, conf, _ := n.log.InitialState()
	t := &membership.Roster{Index: snapshot.FirstIndex}
	for _, id := range conf.GetVoters() {
		t.Members = append(t.Members, membership.Member{Name: fmt.Sprintf("n%d", id), Since: snapshot.FirstIndex, Node: id, Incarnation: id, Voter: true})
	}
	return t
}

// turn lets a node take what has arrived and work.
func (l *harness) turn(n *testNode, ticks int) {
	l.t.Helper()
	if n.stopped {
		return
	}
	n.r.Begin(l.clockOf(n))
	for range ticks {
		n.r.Tick(n.written+uint64(len(n.appends)), n.written)
	}
	inbox, calls := n.inbox, n.calls
	n.inbox, n.calls = nil, nil
	for _, m := range inbox {
		if err := n.r.Step(m); err != nil {
			l.t.Fatal(err)
		}
	}
	for _, c := range calls {
		n.r.Receive(n.r.now, c.from, cmp.Or(l.node(c.from).session, 1), c.msg)
	}
	if err := n.r.Advance(func(out *Output) { l.carryOut(n, out) }); n.mayEnd && errors.Is(err, membership.ErrRemoved) {
		n.stopped = true
	} else if err != nil {
		l.t.Fatal(err)
	}
}

// carryOut does what a node's replica wants done.
func (l *harness) carryOut(n *testNode, out *Output) {
	n.appends = append(n.appends, out.Appends...)
	for _, m := range out.Messages {
		l.send(n, m)
	}
	for _, f := range out.Forwards {
		if to := l.node(f.To); l.joined(n, to) {
			to.calls = append(to.calls, testForward{n.id, f.Msg})
		}
	}
	if !n.diskHung {
		l.flush(n)
	}
}

// flush makes a node's pending appends durable.
func (l *harness) flush(n *testNode) {
	appends := n.appends
	n.appends = nil
	if len(appends) == 0 {
		return
	}
	a := raftlog.NewAppender(testStorage{}, n.log, func(responses []*raftpb.Message) {
		for _, m := range responses {
			l.send(n, m)
		}
	})
	if err := a.WriteNow(appends); err != nil {
		l.t.Fatal(err)
	}
	n.written += uint64(len(appends))
}

// testStorage is a disk that forgets nothing while its log is in memory.
type testStorage struct{ storage.Storage }

func (testStorage) Append(*raftpb.HardState, []*raftpb.Entry) error { return nil }

func (testStorage) InstallSnapshot(*raftpb.SnapshotMetadata, *raftpb.HardState) error { return nil }

func (l *harness) send(from *testNode, m *raftpb.Message) {
	to := l.node(m.GetTo())
	if to == nil {
		from.inbox = append(from.inbox, m) // the disk's answer
		return
	}
	switch arrives := l.joined(from, to) && m.GetType() != to.refuses; {
	case to == from, arrives && from.lag+to.lag == 0:
		to.inbox = append(to.inbox, m)
	case arrives:
		l.late = append(l.late, lateMessage{m, l.now.Add(from.lag + to.lag)})
	}
}

func (l *harness) joined(from, to *testNode) bool {
	return !from.cut && !to.cut && !to.deaf && from.cutFrom != to.id && to.cutFrom != from.id
}

func (l *harness) node(id uint64) *testNode {
	if id < 1 || id > uint64(len(l.nodes)) {
		return nil
	}
	return l.nodes[id-1]
}

// settle lets all nodes work until nothing is left to do, without time passing.
func (l *harness) settle() {
	l.t.Helper()
	for range 1000 {
		for _, n := range l.nodes {
			if n.r != nil {
				l.turn(n, 0)
			}
		}
		if !l.busy() {
			return
		}
	}
	l.t.Fatal("the harness does not come to rest")
}

func (l *harness) busy() bool {
	for _, n := range l.nodes {
		if n.r != nil && !n.stopped && (len(n.inbox)+len(n.calls) > 0 || n.r.WantsTurn()) {
			return true
		}
	}
	return false
}

// pass lets time pass in ticks; d is a multiple of testTick.
func (l *harness) pass(d time.Duration) {
	l.t.Helper()
	for ; d > 0; d -= testTick {
		l.now = l.now.Add(testTick)
		l.late = slices.DeleteFunc(l.late, func(m lateMessage) bool {
			if to := l.node(m.GetTo()); !m.due.After(l.now) {
				to.inbox = append(to.inbox, m.Message)
			}
			return !m.due.After(l.now)
		})
		for _, n := range l.nodes {
			l.turn(n, 1)
		}
		l.settle()
	}
}

// jump lets time pass at once, as when all members are stopped together.
func (l *harness) jump(d time.Duration) { l.now = l.now.Add(d) }

func (l *harness) clockOf(n *testNode) time.Time { return l.now.Add(-n.slept) }

// elect makes a node the leader and lets it begin to serve, whatever leader the
// others believe in: they are asked as in a transfer of the leadership.
func (l *harness) elect(n *testNode) {
	l.t.Helper()
	if n.r.leader.stage == leaderServing {
		return
	}
	n.r.Begin(l.clockOf(n))
	err := n.r.Step(&raftpb.Message{
		Type: raftpb.MsgTimeoutNow.Enum(), From: new(n.id), To: new(n.id), Term: new(n.r.term),
	})
	if err != nil {
		l.t.Fatal(err)
	}
	l.settle()
	if n.r.leader.stage != leaderServing {
		l.t.Fatalf("node %d is not elected", n.id)
	}
}

// leader waits for a leader that serves among the nodes that take part.
func (l *harness) leader() *testNode {
	l.t.Helper()
	for range 20 * testElectionTicks {
		for _, n := range l.nodes {
			if n.r.leader.stage == leaderServing && !n.cut && !n.stopped {
				return n
			}
		}
		l.pass(testTick)
	}
	l.t.Fatal("no leader")
	return nil
}

// submit hands a command to a node as a call of its own process.
func (l *harness) submit(n *testNode, cmd command.Command) *Call {
	c := &Call{Cmd: cmd, Refusal: n.limits.Check(&cmd), Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.clockOf(n), since: l.clockOf(n)}
	c.lane = laneOf(c)
	n.r.Begin(l.clockOf(n))
	n.r.Submit(c)
	return c
}

// do submits a command and returns its result, which must come without time passing.
func (l *harness) do(n *testNode, cmd command.Command) Reply {
	l.t.Helper()
	c := l.submit(n, cmd)
	l.settle()
	select {
	case <-c.Done:
		return c.Reply
	default:
		l.t.Fatalf("no answer to %+v", cmd)
		return Reply{}
	}
}

// waitFor takes the reply of a call that is answered.
func waitFor(c *Call) Reply {
	<-c.Done
	return c.Reply
}

// acquire takes a lock for a client, which must succeed.
func (l *harness) acquire(n *testNode, lock, client string, ttl time.Duration) Reply {
	l.t.Helper()
	rep := l.do(n, command.Command{Kind: command.Acquire, Lock: lock, Client: client, Attempt: 1, TTL: command.Span(ttl)})
	if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		l.t.Fatalf("acquire: %+v %+v", rep.Failure, rep.Result)
	}
	return rep
}

// owner is who holds a lock by a node's own table.
func (n *testNode) owner(lock string) string {
	v, _ := n.r.table.Info(lock)
	return v.Owner
}

// freedAfter lets time pass until the leader's table says that the lock is
// free, and returns how long that took.
func (l *harness) freedAfter(lock string, limit time.Duration) time.Duration {
	l.t.Helper()
	begun := l.now
	for l.now.Sub(begun) < limit {
		for _, n := range l.nodes {
			if n.r.leader.stage == leaderServing && !n.cut && n.owner(lock) == "" {
				return l.now.Sub(begun)
			}
		}
		l.pass(testTick)
	}
	l.t.Fatalf("%s is still held after %v", lock, limit)
	return 0
}

// isDetached reports whether a command's caller waits in its lock's queue without a call.
func (n *testNode) isDetached(wait *command.Command) bool {
	return slices.ContainsFunc(n.r.table.View().Waiters(wait.Lock), func(w fsm.Waiter) bool {
		return w.Client == wait.Client && w.Request == wait.Request && w.Detached
	})
}
