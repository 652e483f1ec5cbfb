package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/raftlog"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// Config is what a replica is made from.
type Config struct {
	Self     uint64 // the member's id in raft
	Smallest bool   // its name is the first of the initial members: it campaigns first
	Cluster  uint64 // the cluster's id

	Log    *raft.MemoryStorage // what the disk holds
	Table  fsm.Machine         // an empty table, used if state is nil
	State  *fsm.Loaded         // the snapshot that log begins after; nil if there is none
	Roster *membership.Roster  // the members when log begins
	// Known is the newest members that the storage knows; may be nil. The log may begin earlier,
	// and have a replacement from before this member's last admission. That does not end it.
	Known *membership.Roster

	Tick           time.Duration
	ElectionTicks  int
	RequestTimeout time.Duration
	Limits         *Limits
	Compaction     Compaction
	FreeBytes      func() int64 // on the disk, as measured last; negative if unknown. It may be nil, and must not block.
	BatchCommands  int          // the most in one entry; 0 means 1024. A simulation has too few callers to fill that.
	Seed           uint64       // where the numbers of forwarded calls begin; random
	Logger         *slog.Logger
	Watchers       Watchers          // may be nil
	Recorder       *observe.Recorder // may be nil
	Ended          <-chan struct{}   // closed when the member is to end; may be nil
	// AskArbiter is nil without an arbiter. It asks for a Review and a new Mandate, and must not block.
	AskArbiter func()
	// SaveWork is nil without an arbiter. It asks for TakeWork and WorkSaved, and must not block.
	SaveWork func()
	// LastStop may be zero. Its Since must not reach into the life of this replica.
	LastStop Stop
}

// ErrEnded says that Advance has left committed entries unapplied, because Config.Ended is closed.
var ErrEnded = errors.New("the member has ended")

// Watchers is told how the table changes, before any read sees it. Its methods must not
// block, or keep a slice.
type Watchers interface {
	// Record tells the revision after an entry, and the locks that it has granted or freed.
	Record(revision int64, ids []string)
	// Ring tells the grants whose locks have got their first waiter.
	Ring(tokens []int64)
	// Reset tells the revision of a snapshot that has replaced the table.
	Reset(revision int64)
	// IsWatched reports whether a call waits for such news.
	IsWatched() bool
}

// Replica is the synchronous core of a member. Its owner begins a turn, hands in
// what has arrived, calls advance, and carries out the output. It is not safe for
// concurrent use.
type Replica struct {
	cfg   Config
	raw   *raft.RawNode
	log   *logStore
	table fsm.Machine

	spareCalls sync.Pool // zeroed, for the commands that other members forward
	clock      clusterClock

	moment        // of this turn
	raftState     // as raft told it last
	beat      int // the tick of the last heartbeat: sent by a leader, received by a follower
	leadSince int // the tick at which lead has changed last
	mutedAt   int // the tick since which lead says that it does not hear this member; else 0

	handedTerm uint64 // the last term for which a leader has handed over to this member
	retiredAt  int    // the tick at which it last retired, or missed time while retired; 0 if never
	stalledAt  uint64 // the commit index at which it last gave up leading; 0 if never
	endTick    int    // when a leader that was removed ends; 0 in all others
	endErr     error  // with what it ends
	askedTerm  uint64 // the last term in which its requests for votes have left
	voteTicks  int    // what a candidate still allows for the writes of its voters

	takeOver *raftpb.Message // a request to take over that raft may have ignored; see retryTakeOver

	applied       uint64         // the index of the last applied entry
	stampTerm     uint64         // the term of the last applied entry with a stamp
	lastWall      int64          // the latest wall clock in the entries since the last restore, in µs; else 0
	newestApplied command.Format // the newest format of the applied entries
	mayPause      bool           // the table may hold fsm.PauseLock

	roster *membership.Roster // the members as of applied; never nil
	told   *membership.Roster // the members as a peer has told them; nil before one has
	conf   *raftpb.ConfState  // roster in raft's terms

	// The parts that hold calls. None of them knows another part or the replica.
	intake    intake
	proposals proposals
	waiters   waiters
	reads     reads
	forwards  forwards
	changes   changes

	// The other parts.
	leader leadership
	early  earlyCampaign

	mandate mandate
	work    unsavedWork

	succession succession

	links     links
	snapshots snapshots
	disk      diskWatch
	notices   commitNotices
	stats     stats
	pulse     pulse
	slowness  slowness

	decoded command.Entry // scratch of applyEntry
	out     Output
}

// raftState is who leads, and how far the log is committed.
type raftState struct {
	term, lead uint64
	vote       uint64 // in this term
	role       raft.StateType
	commit     uint64
}

// leads reports whether this member is raft's leader. It may not serve yet.
func (s *raftState) leads() bool { return s.role == raft.StateLeader }

// New starts a replica on its log.
func New(cfg Config) (*Replica, error) {
	log := &logStore{MemoryStorage: cfg.Log, floor: cfg.Roster.Index}
	first, err := cfg.Log.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	applied := first.GetMetadata().GetIndex()
	raw, err := raft.NewRawNode(raftConfig(&cfg, log, applied))
	if err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	r := &Replica{
		cfg: cfg, raw: raw, log: log, table: cfg.Table, applied: applied,
		roster: cfg.Roster, told: cfg.Known, conf: first.GetMetadata().GetConfState(),
		moment:    moment{requestTimeout: cfg.RequestTimeout},
		clock:     clusterClock{maxJump: 2 * time.Duration(cfg.ElectionTicks) * cfg.Tick},
		proposals: proposals{most: cfg.BatchCommands},
		waiters:   newWaiters(),
		forwards:  newForwards(cfg.Seed),
		links:     newLinks(cfg.ElectionTicks),
		snapshots: newSnapshots(cfg.Compaction),
		disk:      diskWatch{electionTicks: cfg.ElectionTicks},
		notices:   newCommitNotices(),
		slowness:  slowness{peers: map[uint64]reportedDelay{}},
	}
	r.cfg.Table, r.cfg.State = nil, nil // a table that is replaced must not stay in memory
	if cfg.State != nil {
		r.restore(cfg.State)
	}
	r.refresh()
	r.snapshots.policy.replay = r.commit
	r.campaignAlone()
	return r, nil
}

func raftConfig(cfg *Config, log raft.Storage, applied uint64) *raft.Config {
	return &raft.Config{
		ID:                        cfg.Self,
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             heartbeatTicks(cfg.ElectionTicks),
		Storage:                   log,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  4 << 20,
		MaxUncommittedEntriesSize: 128 << 20,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          16 << 20,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftlog.NewLogger(cfg.Logger),
	}
}

// Begin begins a turn at the local instant now. What is handed in during the
// turn has arrived by then, and nothing later has.
func (r *Replica) Begin(now time.Time) {
	r.now = now
	r.noteStanding()
	if jumped := r.clock.turn(now); jumped {
		r.MissedTime()
	}
}

// maxRestarts is how often in a row a leader may start again before it hands over.
const maxRestarts = 10

// MissedTime takes the news that this member has not counted all the time since its last turn.
// Call it after Begin if the machine was suspended. A leader then commits an entry before it
// answers: its followers may have counted that time. If it misses time faster than it commits,
// it would never answer. Then it hands over.
func (r *Replica) MissedTime() {
	if r.retired() {
		r.retiredAt = cmp.Or(r.ticks, 1) // its successors may need longer to retire than it stays retired
	}
	if !r.leader.paused() {
		return
	}
	r.cfg.Logger.Warn("leader was paused or busy, or its clock jumped; locks held by this process may have expired; if this repeats, check for CPU throttling and swapping")
	if r.leader.restarts%maxRestarts == 0 {
		r.retiredAt = cmp.Or(r.ticks, 1)
		r.HandOverToAny()
	}
}

// Tick lets one unit of raft's time pass, and ends the calls whose time is up.
// given and done count the append messages that the disk got and has written.
func (r *Replica) Tick(given, done uint64) {
	r.pulse.tick()
	if r.skipsTick() {
		return
	}
	r.ticks++
	r.snapshots.tick()
	r.watchLog()
	r.proposals.refused = false
	r.watchDisk(given, done)
	if r.leads() || r.countsTowardsElection() {
		r.raw.Tick()
	}
	r.refresh()
	r.forgetLostLeader()
	r.watchOldProposals()
	if r.leads() && r.ticks-r.beat >= heartbeatTicks(r.cfg.ElectionTicks) {
		r.beat = r.ticks // raft counts alike
	}
	r.notices.tick(!r.leads() || r.beat == r.ticks)
	r.dispatch(r.proposals.expire(r.moment))
	r.failUnsaved(arbiterPatience, failure.WorkUnsaved)
	r.saveOldStarts()
	r.expireForwards()
	r.expireReads()
	r.dispatch(r.changes.expire(r.moment))
	r.changes.noteCommit(r.commit, r.ticks, r.cfg.ElectionTicks)
	r.dropSilent()
	r.retryHeld()
	r.watchHandOver()
	r.watchCommits()
	r.watchOwnSnapshots()
	r.forgetFormerMembers()
	r.tidyEnds()
}

// keepsFromRaft reports whether raft must not get a message. It sends the answer, if one is due.
func (r *Replica) keepsFromRaft(m *raftpb.Message) bool {
	if r.disk.hangs && m.GetType() == raftpb.MsgHeartbeat && m.GetTerm() < r.term {
		r.tellTerm(m.GetFrom())
		return true
	}
	return r.disk.drops(m) || m.GetType() == raftpb.MsgTimeoutNow && !r.takesOver(m)
}

// checkLogIsWhole fails if this member has lost entries that it has acknowledged; raft would panic.
// A heartbeat commits only such entries, and the appender puts them into r.log before it acknowledges them.
func (r *Replica) checkLogIsWhole(m *raftpb.Message) error {
	if m.GetType() != raftpb.MsgHeartbeat {
		return nil
	}
	last, err := r.log.LastIndex()
	if err != nil || m.GetCommit() <= last {
		return err
	}
	return fmt.Errorf("%w: its log ends at index %d, but this member has acknowledged index %d, "+
		"so the disk was rolled back to an old copy or has lost writes; restart this member with an empty data directory; "+
		"without Join, first run `raftlock member replace` with its name", membership.ErrDiskLost, last, m.GetCommit())
}

// stepRaft gives a message to raft, which may drop it.
func (r *Replica) stepRaft(m *raftpb.Message) error {
	err := r.raw.Step(m)
	if err != nil && !errors.Is(err, raft.ErrProposalDropped) && !errors.Is(err, raft.ErrStepPeerNotFound) {
		return fmt.Errorf("step %v: %w", m.GetType(), err)
	}
	return nil
}

// Step takes a message of a peer, or the disk's answer. An error ends the member.
func (r *Replica) Step(m *raftpb.Message) error {
	if r.keepsFromRaft(m) {
		return nil
	}
	if err := r.checkLogIsWhole(m); err != nil {
		return err
	}
	r.noteDelay(m)
	r.noteHurry(m)
	r.heedPreVote(m)
	r.noteHandOver(m)
	r.noteOwnVote(m)
	r.changes.noteAnswer(m)
	if m.GetType() == raftpb.MsgStorageAppendResp && !raft.IsEmptySnap(m.GetSnapshot()) {
		if err := r.install(m.GetSnapshot()); err != nil {
			return err
		}
	}
	if err := r.stepRaft(m); err != nil {
		return err
	}
	if err := r.learnCommit(m); err != nil {
		return err
	}
	switch m.GetType() {
	case raftpb.MsgStorageAppendResp, raftpb.MsgStorageApplyResp:
		return nil
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		r.refresh()
		if m.GetFrom() == r.lead && m.GetTerm() == r.term {
			r.beat, r.slowness.leaderHeard = r.ticks, r.now
			r.noteSilence(m)
			// A leader counts from its first entry on. The time before that entry
			// is time without a leader.
			if r.stampTerm == r.term && !saysHoldingBack(m) {
				r.clock.heard()
			}
		}
	default:
		if m.GetTerm() != r.term {
			r.refresh()
		}
	}
	if !r.leads() || m.GetType() != raftpb.MsgPreVote { // a member that asks for votes does not hear this leader
		r.hearFrom(m.GetFrom())
	}
	return nil
}

// Advance proposes what waits, lets raft work, applies what is committed, and
// answers what can be answered. An error ends the member.
//
// It proposes only once, before it answers. The callers that it answers come back
// soon, and their next calls can then share an entry. See WantsTurn.
//
// It gives the output to emit before it applies anything, because to apply a full
// batch takes longer than to write one. emit must not keep the output's slices.
func (r *Replica) Advance(emit func(*Output)) error {
	if r.endTick != 0 && r.ticks >= r.endTick {
		return r.endErr
	}
	r.enforceMandate()
	if r.leader.serving() && !r.holdsBack() { // not in Begin: a renewal may have waited for this turn
		r.clock.heard()
	}
	r.campaignEarly()
	r.forwardCalls()
	r.orderReleases()
	r.propose()
	r.processChanges()
	r.startReads()
	r.reads.beginTurn()
	for {
		if err := r.drain(); err != nil {
			return err
		}
		r.serveReads()
		r.notices.flush(r.now, &r.out)
		r.startSnapshot()
		emit(&r.out)
		committed := r.out.reset()
		if len(committed) == 0 {
			return nil
		}
		for _, m := range committed {
			if err := r.apply(m); err != nil {
				return err
			}
		}
		if err := r.retryTakeOver(); err != nil {
			return err
		}
		if r.applied < r.commit && r.hasEnded() { // the replay after a restart can take seconds
			return ErrEnded
		}
	}
}

func (r *Replica) hasEnded() bool {
	select {
	case <-r.cfg.Ended:
		return true
	default:
		return false
	}
}

// drain takes what raft has ready. Messages to peers leave at once, beside the
// fsync. What depends on the disk is attached to the append message as a response.
func (r *Replica) drain() error {
	for r.raw.HasReady() {
		rd := r.raw.Ready()
		if !raft.IsEmptySnap(rd.Snapshot) {
			if err := r.snapshots.accept(rd.Snapshot.GetMetadata()); err != nil {
				return err
			}
		}
		if rd.SoftState != nil {
			r.refresh()
		}
		if rd.HardState != nil {
			r.commit = rd.HardState.GetCommit()
		}
		if r.leads() {
			r.proposals.placed(rd.Entries, r.term)
			r.changes.placed(rd.Entries)
		}
		for _, rs := range rd.ReadStates {
			if len(rs.RequestCtx) == 8 {
				r.reads.confirm(binary.BigEndian.Uint64(rs.RequestCtx), r.readIndex(rs.Index), 0)
			}
		}
		for _, m := range holdVoteRequests(rd.Messages) {
			r.send(m)
		}
	}
	r.snapshots.offer = nil // raft has taken it, or does not need it
	return nil
}

// WantsTurn reports whether there is something to propose or to read already. Then
// the next turn should not wait for input.
func (r *Replica) WantsTurn() bool {
	return r.mayPropose() || r.mayStartReads() || r.reads.postponed || r.changes.dirty && r.leader.serving()
}

// Close ends every call that is still here.
func (r *Replica) Close() {
	r.dispatch(r.waiters.interruptAll())
	r.dispatch(r.proposals.close())
	r.failUnsaved(0, failure.MemberClosed)
	r.dispatch(r.forwards.close())
	r.dispatch(r.changes.close())
	r.dispatch(r.reads.close())
	r.dispatch(failAll(r.intake.takeHeld(), failure.MemberGone))
}
