package simulation

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// simMember is a place where a member runs, or has run: its disk, its clock, and
// the member itself while it is alive. It does what the goroutines of a Node do.
type simMember struct {
	s      *sim
	name   string
	number int
	node   uint64 // 0 until it has a place
	cfg    startup.Config
	disk   *simDisk
	clock  simClock

	unpowered bool // its last crash was a power cut: its machine refuses no dial

	alive   bool
	stopped bool // SIGSTOP
	gone    bool // it was removed, and knows it
	life    int  // counts the starts
	late    []func()

	r         *replica.Replica
	log       *raft.MemoryStorage
	bootstrap *startup.Bootstrap
	known     *membership.Roster // whom it speaks with
	links     map[uint64]*simLink
	sessions  uint64
	ticks     *replica.Ticker
	alarm     int
	turnDue   bool
	compared  uint64 // the entry whose state was compared last

	calls    []*replica.Call
	answers  []*raftpb.Message
	frames   []func(*replica.Replica) error
	requests []func(*replica.Replica)
	applies  []*raftpb.Message // one entry each
	open     []*simCall
	coming   *simTransfer // the snapshot that is coming
	syncing  bool         // it has come, and is not offered to raft yet
}

func (m *simMember) String() string {
	switch {
	case m.gone:
		return m.name + " is gone"
	case !m.alive:
		return m.name + " is down"
	}
	text := fmt.Sprintf("%s node %d: term %d, lead %d, serving %t, commit %d, applied %d, members at %d, stopped %v, disk %+v, %d calls",
		m.name, m.node, m.r.Status().Term, m.r.Status().Lead, m.r.Status().Serving, m.r.Status().Commit, m.r.Status().Applied, m.r.Status().Roster.Index, m.stopped, m.disk.state(), len(m.open))
	for _, node := range slices.Sorted(maps.Keys(m.links)) {
		if l := m.links[node]; !l.up {
			text += fmt.Sprintf(", no stream to %s: %v", l.name, l.refused)
		}
	}
	return text
}

// simClock is a member's own clock: it goes wrong by so many millionths.
type simClock struct {
	at    time.Duration
	local time.Time
	ppm   int64
}

// now is what the clock shows at a true time.
func (c *simClock) now(at time.Duration) time.Time {
	d := at - c.at
	return c.local.Add(d + time.Duration(int64(d)*c.ppm/1_000_000))
}

// length is how long a time by this clock takes.
func (c *simClock) length(d time.Duration) time.Duration {
	return d - time.Duration(int64(d)*c.ppm/1_000_000)
}

// back is how long ago an instant of this clock was.
func (c *simClock) back(now time.Duration, instant time.Time) time.Duration {
	return c.length(c.now(now).Sub(instant))
}

// skew makes the clock go at another rate from now on.
func (c *simClock) skew(now time.Duration, ppm int64) {
	c.local, c.at = c.now(now), now
	c.ppm = ppm
}

func (s *sim) newMember(name string) *simMember {
	m := &simMember{s: s, name: name, number: len(s.members)}
	m.clock = simClock{local: time.Unix(1_700_000_000+s.dice.Int64N(1_000_000), s.dice.Int64N(1e9)), ppm: s.dice.Int64N(1001) - 500}
	m.empty()
	s.members = append(s.members, m)
	return m
}

// empty gives the member a new disk.
func (m *simMember) empty() {
	m.disk = newSimDisk(m)
	m.node = 0
}

func (m *simMember) configure(names []string) {
	m.cfg = startup.Config{
		Name: m.name, ClusterName: "raftlock", Storage: m.disk.hold, InitialCluster: map[string]string{},
		NewTable: raftlock.NewStateMachine,
	}
	for _, name := range names {
		m.cfg.InitialCluster[name] = name + ":1"
	}
}

// found makes the first members, as they are when they have met.
func (s *sim) found(names []string) {
	ids := map[string]storage.MemberID{}
	for _, name := range names {
		m := s.newMember(name)
		id := s.dice.Uint64()>>1 | 1
		ids[name], m.node = storage.MemberID{NodeID: id, Incarnation: id}, id
	}
	cluster := s.dice.Uint64() | 1
	for _, m := range s.members {
		m.configure(names)
		m.write(storage.Identity{Name: m.name, ClusterName: m.cfg.ClusterName, Incarnation: m.node}, func(id storage.Identity) error {
			id.ClusterID, id.Members, id.Started = cluster, ids, true
			return m.disk.hold.Bootstrap(id)
		})
	}
	for _, m := range s.members {
		m.boot()
	}
}

// write makes an identity on an empty disk, and lets it grow.
func (m *simMember) write(bare storage.Identity, grow func(storage.Identity) error) {
	_, err := m.disk.hold.Load()
	if err == nil {
		err = m.disk.hold.SaveIdentity(bare)
	}
	if err == nil {
		err = grow(bare)
	}
	m.check(err)
	m.disk.hold = m.disk.hold.Reopen()
}

// boot starts the member on what is on its disk.
func (m *simMember) boot() {
	m.life++
	m.cfg.Storage = m.disk.hold
	start, found, err := startup.Open(&m.cfg)
	if err == nil {
		err = found.CheckNames(&m.cfg)
	}
	if errors.Is(err, membership.ErrRemoved) {
		m.leave(err)
		return
	} else if err != nil {
		m.s.fail("%s: open: %w", m.name, err)
		return
	}
	m.bootstrap, m.node = start, start.Identity().NodeID()
	m.start(start.Identity(), found)
	m.turn()
}

func (m *simMember) start(id storage.Identity, found *startup.Recovered) {
	var err error
	m.log, err = found.Log(id)
	m.check(err)
	r, err := replica.New(replica.Config{
		Self: m.node, Smallest: membership.Names(id.Members)[0] == id.Name, Cluster: id.ClusterID,
		Log: m.log, Table: raftlock.NewStateMachine(), State: found.State, Roster: found.Members,
		Tick: simTick, ElectionTicks: simElectionTicks, RequestTimeout: 10 * time.Second,
		Limits: &m.s.shape.limits, Compaction: m.s.shape.snapshots, BatchCommands: m.s.shape.batch,
		Seed: m.s.dice.Uint64() >> 1, Logger: slog.New(slog.DiscardHandler),
		Watchers: &simWatcher{m: m},
	})
	if err != nil {
		m.s.fail("%s: %w", m.name, err)
		return
	}
	m.r, m.alive, m.stopped = r, true, false
	m.known, m.links, m.late = nil, map[uint64]*simLink{}, nil
	m.ticks = replica.NewTicker(simTick, m.local())
	m.turnDue, m.compared, m.syncing = false, 0, false
	m.calls, m.answers, m.frames, m.requests, m.applies, m.open = nil, nil, nil, nil, nil, nil
	m.disk.begin(m)
}

func (m *simMember) check(err error) {
	if err != nil {
		m.s.fail("%s: %w", m.name, err)
	}
}

func (m *simMember) local() time.Time { return m.clock.now(m.s.now) }

// after has something done in this life after a time, and not while the process
// is stopped.
func (m *simMember) after(d time.Duration, do func()) {
	life := m.life
	m.s.after(d, func() {
		switch {
		case !m.alive || m.life != life:
		case m.stopped:
			m.late = append(m.late, do)
		default:
			do()
		}
	})
}

// wake has the loop take a turn.
func (m *simMember) wake() {
	if !m.turnDue {
		m.turnDue = true
		m.after(m.s.draw(60*time.Microsecond), m.turn)
	}
}

// turn is what the loop of a Node does between two sleeps.
func (m *simMember) turn() {
	m.turnDue = false
	now := m.local()
	r := m.r
	r.Begin(now)
	for due := m.ticks.Due(now); due > 0; due-- {
		r.Tick(m.disk.given, m.disk.done)
	}
	if err := m.work(); err != nil {
		m.end(err)
		return
	}
	m.s.oracle.leads(m)
	st := r.Status()
	m.s.trace.note(uint64(m.s.now), uint64(m.number), st.Term, st.Lead, st.Commit, st.Applied, r.Table().Hash())
	m.answer()
	m.s.faults.betweenTurns(m)
	wait := m.ticks.Sleep(r)
	m.alarm++
	alarm := m.alarm
	m.after(m.clock.length(max(0, wait))+1, func() {
		if alarm == m.alarm {
			m.wake()
		}
	})
	if r.WantsTurn() {
		m.wake()
	}
}

// work hands in what has come and lets the replica work.
func (m *simMember) work() error {
	requests, answers, frames, calls := m.requests, m.answers, m.takeFrames(), m.calls
	m.requests, m.answers, m.calls = nil, nil, nil
	for _, request := range requests {
		request(m.r)
	}
	for _, a := range answers {
		if err := m.r.Step(a); err != nil {
			return err
		}
	}
	for _, f := range frames {
		if err := f(m.r); err != nil {
			return err
		}
	}
	for _, c := range calls {
		m.r.Submit(c)
	}
	return m.r.Advance(m.emit)
}

// takeFrames takes all that peers have sent, or a part of it: the receivers of a Node
// hand in the rest while its loop runs.
func (m *simMember) takeFrames() []func(*replica.Replica) error {
	n := len(m.frames)
	if n > 1 && m.s.one(3) {
		n = 1 + m.s.dice.IntN(min(n-1, 3))
		m.wake()
	}
	taken := m.frames[:n:n]
	m.frames = m.frames[n:]
	return taken
}

// emit carries out what the replica wants done, and has it apply one entry at a
// time, so that the state after each can be compared.
func (m *simMember) emit(out *replica.Output) {
	m.carryOut(out)
	m.s.oracle.compare(m)
	for _, a := range out.Committed {
		entries := a.GetEntries()
		for i, e := range entries {
			one := &raftpb.Message{Entries: []*raftpb.Entry{e}}
			if i == len(entries)-1 {
				one.Responses = a.GetResponses()
			}
			m.applies = append(m.applies, one)
		}
	}
	out.Committed = nil
	if len(m.applies) > 0 {
		out.Committed = m.applies[:1:1]
		m.applies = m.applies[1:]
		m.s.oracle.applies(m, out.Committed[0].GetEntries()[0])
	}
}

func (m *simMember) carryOut(out *replica.Output) {
	var parted []*simLink
	if now := m.r.KnownMembers(); now != m.known {
		parted = m.addPeers(now)
	}
	m.s.oracle.proposes(m, out.Appends)
	m.s.oracle.campaigns(m, out.Messages)
	m.deliver(out.Messages)
	m.disk.append(out.Appends)
	byPeer := map[uint64][]frame.Forward{}
	for _, f := range out.Forwards {
		byPeer[f.To] = append(byPeer[f.To], f.Msg)
	}
	for _, to := range slices.Sorted(maps.Keys(byPeer)) {
		if l := m.links[to]; l != nil {
			l.twin.send(nil, byPeer[to])
		}
	}
	for _, order := range out.Sends {
		m.sendSnapshot(order)
	}
	if out.Snapshot != nil {
		m.takeSnapshot(out.Snapshot)
	}
	for _, l := range parted {
		l.part()
	}
}

// deliver sends messages to their members: those to this one are the disk's.
func (m *simMember) deliver(messages []*raftpb.Message) {
	for _, msg := range messages {
		if msg.GetTo() == m.node {
			m.answers = append(m.answers, msg)
			m.wake()
		} else if l := m.links[msg.GetTo()]; l != nil {
			l.send([]*raftpb.Message{msg}, nil)
		}
	}
}

// addPeers begins to speak with those who are new in a roster, and returns the links
// to those that are gone.
func (m *simMember) addPeers(now *membership.Roster) (parted []*simLink) {
	m.known = now
	m.bootstrap.SetMembers(now)
	for i := range now.Members {
		rec := &now.Members[i]
		if rec.Node != 0 && rec.Node != m.node && m.links[rec.Node] == nil {
			l := &simLink{s: m.s, from: m, to: rec.Node, name: rec.Name, why: startup.SendsRaft}
			l.twin = &simLink{s: m.s, from: m, to: rec.Node, name: rec.Name, why: startup.SendsCalls, twin: l}
			m.links[rec.Node] = l
			l.dial()
			l.twin.dial()
		}
	}
	for _, node := range slices.Sorted(maps.Keys(m.links)) {
		if now.ByNode(node) == nil {
			parted = append(parted, m.links[node])
			delete(m.links, node)
		}
	}
	return parted
}

// end is the end of a member by an error.
func (m *simMember) end(err error) {
	switch {
	case errors.Is(err, membership.ErrRemoved):
		m.leave(err)
	case errors.Is(err, errSimDisk):
		m.crash(false)
	default:
		m.s.fail("%s has ended: %w", m.name, err)
	}
}

// leave is the end of a member that hears that it was removed. It must be true.
func (m *simMember) leave(err error) {
	if !m.s.oracle.wasRemoved(m.node) {
		m.s.fail("%s, node %d, hears that it was removed and was not: %w", m.name, m.node, err)
	}
	m.crash(false)
	m.gone = true
}

// crash is kill -9, or with torn a power cut.
func (m *simMember) crash(torn bool) {
	m.unpowered = torn
	if m.alive {
		m.s.oracle.stops(m)
		m.alive, m.stopped = false, false
		m.s.breakLinks(m)
		if m.coming != nil {
			m.coming.end(errors.New("the peer has died"))
		}
		for _, c := range m.open {
			c.lost()
		}
		m.open = nil
	}
	m.disk.crash(torn)
}

func (m *simMember) pause() {
	m.s.oracle.stops(m)
	m.stopped = true
}

func (m *simMember) resume() {
	if !m.alive || !m.stopped {
		return
	}
	m.stopped = false
	m.s.oracle.goesOn(m)
	late := m.late
	m.late = nil
	for _, do := range late {
		m.after(0, do)
	}
}

// request has the loop do something.
func (m *simMember) request(do func(*replica.Replica)) {
	m.requests = append(m.requests, do)
	m.wake()
}

// inOrder has it done behind the frames that have come.
func (m *simMember) inOrder(do func(*replica.Replica) error) {
	m.frames = append(m.frames, do)
	m.wake()
}
