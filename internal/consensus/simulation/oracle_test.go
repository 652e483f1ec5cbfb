package simulation

import (
	"hash/crc32"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// simOracle sees everything, and knows what must be so: one leader in a term, one
// entry at an index, one state after it, and cluster time that never runs faster
// than true time.
type simOracle struct {
	s        *sim
	entries  map[uint64]simEntry
	states   map[uint64]uint64 // hashes, by the index of the entry that made them
	leaders  map[uint64]uint64 // nodes, by term
	stamped  map[simPlace]time.Duration
	handed   map[uint64]bool // terms whose leader was asked to hand over
	removed  map[uint64]bool // nodes
	slowest  time.Duration   // the least that a stamp was ahead of true time
	ahead    time.Duration   // how far the last one was
	stamps   int
	ended    map[uint64]time.Duration // when the leader of a term died or was stopped
	stamper  simStamp                 // of the last entry, unless that was full
	last     uint64
	compared int
	gaps     int
	made     []membership.Change // of the members, in order
	oldRules time.Duration       // when the last entry was applied that the old rules of the table hold for
	oldTerm  uint64              // the term of that entry
	begun    command.Time        // the stamp of the last term's first entry
	sweep    uint64              // the last entry without commands, first entries aside

	left   map[simAsk]simLeft // callers who have gone
	kept   map[string]simKept // locks that were granted to them
	asks   map[simAsk]uint64  // the term of each Acquire in the log that no Detach has followed
	twice  map[simAsk]bool    // another Acquire has followed it in that term
	tokens []simToken         // after each entry that gave one
}

// simAsk is an identity that asks for a lock.
type simAsk struct{ lock, client, request string }

// simLeft is a call whose caller has gone.
type simLeft struct {
	begun time.Duration
	last  int64 // the last token by then
	call  *simCall
}

// simToken is the last token that an entry gave, and the term of that entry.
type simToken struct {
	last int64
	term uint64
}

// simKept is a grant to a caller who had gone.
type simKept struct {
	token int64
	since command.Time // when it was seen first
}

type simPlace struct{ term, index uint64 }

// simStamp is an entry with a stamp, and when it was stamped.
type simStamp struct {
	term  uint64
	stamp command.Time
	at    time.Duration
}

type simEntry struct {
	term uint64
	sum  uint32
}

// simLastWord is how long a message of a leader may be on its way after its end.
const simLastWord = 300 * time.Millisecond

// simFastest is how much faster than true time a clock may go, in ppm.
const simFastest = 500

func newSimOracle(s *sim) *simOracle {
	return &simOracle{
		s: s, entries: map[uint64]simEntry{}, states: map[uint64]uint64{}, leaders: map[uint64]uint64{},
		stamped: map[simPlace]time.Duration{}, removed: map[uint64]bool{}, handed: map[uint64]bool{},
		ended: map[uint64]time.Duration{}, left: map[simAsk]simLeft{}, kept: map[string]simKept{},
		asks: map[simAsk]uint64{}, twice: map[simAsk]bool{},
	}
}

// hasMade reports whether a change was made, after the first so many.
func (o *simOracle) hasMade(c membership.Change, after int) bool {
	return slices.ContainsFunc(o.made[after:], func(m membership.Change) bool {
		return m.Kind == c.Kind && m.Name == c.Name && m.Since == c.Since
	})
}

func (o *simOracle) wasRemoved(node uint64) bool { return o.removed[node] }

// leads looks at a member after its turn.
func (o *simOracle) leads(m *simMember) {
	if !m.r.Status().Leads() {
		return
	}
	if m.r.Status().HandingOver {
		o.handed[m.r.Status().Term] = true
	}
	if hard, _, _ := m.log.InitialState(); hard.GetTerm() < m.r.Status().Term { // a log in memory has no error
		o.s.fail("%s leads term %d, which is not on its disk: after a crash it could lead it again", m.name, m.r.Status().Term)
	}
	node, known := o.leaders[m.r.Status().Term]
	if !known {
		o.leaders[m.r.Status().Term] = m.node
		o.s.tally.Terms++
	} else if node != m.node {
		o.s.fail("two leaders in term %d: nodes %d and %d", m.r.Status().Term, node, m.node)
	}
}

// campaigns holds that a member asks for votes with the voters of its log, or those of one
// change before. A majority of older voters could elect it beside another leader.
func (o *simOracle) campaigns(m *simMember, messages []*raftpb.Message) {
	if !slices.ContainsFunc(messages, func(msg *raftpb.Message) bool { return msg.GetType() == raftpb.MsgPreVote }) {
		return
	}
	next := m.r.Status().Applied + 1
	last, _ := m.log.LastIndex() // a log in memory has no error
	if last < next {
		return
	}
	entries, err := m.log.Entries(next, last+1, math.MaxUint64)
	m.check(err)
	behind := 0
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChangeV2 {
			behind++
		}
	}
	if behind > 1 {
		o.s.fail("%s campaigns with the members of %d changes ago", m.name, behind)
	}
}

// proposes notes when a leader stamped what it writes.
func (o *simOracle) proposes(m *simMember, appends []*raftpb.Message) {
	if !m.r.Status().Leads() {
		return
	}
	for _, a := range appends {
		for _, e := range a.GetEntries() {
			at := simPlace{e.GetTerm(), e.GetIndex()}
			if _, known := o.stamped[at]; !known && e.GetTerm() == m.r.Status().Term {
				o.stamped[at] = o.s.now
			}
		}
	}
}

// stops notes that a member dies or is stopped: when it leads, nobody does from
// then on, but for what a cut network holds back.
func (o *simOracle) stops(m *simMember) {
	if len(o.s.faults.blocked) > 0 {
		return
	}
	if _, old := o.ended[m.r.Status().Term]; m.r.Status().Leads() && !old {
		o.ended[m.r.Status().Term] = o.s.now
	}
}

// goesOn notes that a member runs again that was stopped: if nobody has taken its
// place yet, it leads as if nothing had been.
func (o *simOracle) goesOn(m *simMember) {
	for term := range o.leaders {
		if term > m.r.Status().Term {
			return
		}
	}
	if m.r.Status().Leads() {
		delete(o.ended, m.r.Status().Term)
	}
}

// applies looks at an entry that a member is about to apply.
func (o *simOracle) applies(m *simMember, e *raftpb.Entry) {
	entry := simEntry{e.GetTerm(), crc32.ChecksumIEEE(e.GetData())}
	known, old := o.entries[e.GetIndex()]
	if !old {
		if e.GetIndex() <= o.last {
			o.s.fail("%s applies entry %d for the first time after entry %d", m.name, e.GetIndex(), o.last)
		}
		o.entries[e.GetIndex()], o.last = entry, e.GetIndex()
		o.first(m, e)
	} else if known != entry {
		o.s.fail("%s applies entry %d of term %d and sum %x, others applied term %d and sum %x", m.name, e.GetIndex(), entry.term, entry.sum, known.term, known.sum)
	}
}

// first looks at an entry that nobody has applied before.
func (o *simOracle) first(m *simMember, e *raftpb.Entry) {
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		c, _, err := membership.ChangeIn(e)
		m.check(err)
		o.made = append(o.made, c)
		if c.Node != 0 && (c.Kind == membership.Remove || c.Kind == membership.Replace) {
			o.removed[c.Node] = true
		}
	case len(e.GetData()) > 0:
		var decoded command.Entry
		if err := command.DecodeEntryInto(e.GetData(), &decoded); err != nil {
			o.s.fail("%s: entry %d: %w", m.name, e.GetIndex(), err)
			return
		}
		if !decoded.Format.Has(command.TracksDelivery) {
			o.oldRules, o.oldTerm = o.s.now, e.GetTerm()
		}
		if decoded.First {
			o.begun = decoded.Stamp
		} else if len(decoded.Commands) == 0 && decoded.Format.Has(command.TracksDelivery) {
			o.sweep = e.GetIndex()
		}
		o.stamp(e, &decoded)
		o.noteAttempts(m, e.GetTerm(), decoded.Commands)
	}
}

// noteAttempts notes which callers have two attempts in the table at once. The table cannot
// tell them from two callers, of whom one may have been told. So it must not shorten their grant.
func (o *simOracle) noteAttempts(m *simMember, term uint64, commands []command.Command) {
	for _, c := range commands {
		switch ask := (simAsk{c.Lock, c.Client, c.Request}); c.Kind {
		case command.Acquire:
			o.twice[ask] = c.Attempt > 1 && (o.twice[ask] || o.asks[ask] == term) || joinsAPlainWait(m, ask)
			o.asks[ask] = term
		case command.Detach:
			delete(o.asks, ask)
		}
	}
}

// joinsAPlainWait reports whether a plain call finds its client's last call still in the queue.
// That call's end is on its way then. The table sees two calls that share a wait.
func joinsAPlainWait(m *simMember, ask simAsk) bool {
	v, _ := m.r.Table().Info(ask.lock)
	return ask.request == "" && v.Waiters > 0 && slices.ContainsFunc(m.r.Table().View().Waiters(v.ID), func(w fsm.Waiter) bool {
		return w.Client == ask.client && w.Request == "" && !w.Detached
	})
}

// stamp holds an entry's stamp against those before it: between two of them no
// more time may lie than between their stampings, by the fastest clock there is.
func (o *simOracle) stamp(e *raftpb.Entry, decoded *command.Entry) {
	at, known := o.stamped[simPlace{e.GetTerm(), e.GetIndex()}]
	if !known {
		o.s.fail("entry %d of term %d was never proposed", e.GetIndex(), e.GetTerm())
		return
	}
	ahead := time.Duration(decoded.Stamp) - at - at/1_000_000*simFastest
	o.stamps++
	if o.stamps > 1 && ahead > o.slowest+10*time.Microsecond {
		o.s.fail("cluster time runs ahead: entry %d of term %d, stamped %v at %v, is %v ahead of an earlier one", e.GetIndex(), e.GetTerm(), time.Duration(decoded.Stamp), at, ahead-o.slowest)
	}
	o.gap(e, decoded, at)
	o.ahead = ahead
	if o.stamps > 1 && len(decoded.Commands) == o.s.shape.batch {
		// It may have the time of a renewal that it left behind. So it is no measure for later stamps.
		o.stamper = simStamp{}
		return
	}
	if o.stamps == 1 || ahead < o.slowest {
		o.slowest = ahead
	}
	o.stamper = simStamp{e.GetTerm(), decoded.Stamp, at}
}

// promises checks the end of a grant that a member tells. The next leader may go on from the
// stamps in the log. So the end must not be later than by those, even if nobody takes the lock.
func (o *simOracle) promises(m *simMember, lock *command.Lock, until time.Duration) {
	if late := until - (time.Duration(lock.End) - o.ahead); late > simTick {
		o.s.fail("%s promises %s to %s for %v longer than the log does", m.name, lock.ID, lock.Owner, late)
	}
}

// gap holds that time without a leader does not count: a new leader goes on where
// the last one's last message left off.
func (o *simOracle) gap(e *raftpb.Entry, decoded *command.Entry, at time.Duration) {
	last := o.stamper
	died, dead := o.ended[last.term]
	if !dead || e.GetTerm() == last.term || died < last.at {
		return
	}
	for term := last.term + 1; term < e.GetTerm(); term++ {
		if _, led := o.leaders[term]; led {
			return // in between another one may have counted
		}
	}
	counted := time.Duration(decoded.Stamp - last.stamp)
	alive := died - last.at
	if late := counted - alive - alive/1_000_000*simFastest; late > simLastWord {
		o.s.fail("time without a leader counts: entry %d of term %d, stamped %v at %v, counts %v since the last entry of term %d at %v, whose leader ended at %v",
			e.GetIndex(), e.GetTerm(), time.Duration(decoded.Stamp), at, counted, last.term, last.at, died)
	}
	o.gaps++
}

// electorate holds that raft, and the member's next snapshot, have those vote who do
// by the roster, and those learn who have come and do not vote.
func (o *simOracle) electorate(m *simMember) {
	var want snapshot.Conf
	for i := range m.r.Status().Roster.Members {
		switch rec := &m.r.Status().Roster.Members[i]; {
		case rec.Voter:
			want.Voters = append(want.Voters, rec.Node)
		case rec.Node != 0:
			want.Learners = append(want.Learners, rec.Node)
		}
	}
	slices.Sort(want.Voters)
	slices.Sort(want.Learners)
	if got := snapshot.ConfOf(m.r.Status().Conf); !slices.Equal(got.Voters, want.Voters) || !slices.Equal(got.Learners, want.Learners) || len(got.Outgoing)+len(got.Next) > 0 || got.AutoLeave {
		o.s.fail("%s has the voters %v after entry %d, the members have %v", m.name, got, m.r.Status().Applied, want)
	}
}

// compare holds a member's state against that of the others after the same entry.
func (o *simOracle) compare(m *simMember) {
	index := m.r.Status().Applied
	if index <= snapshot.FirstIndex || index == m.compared {
		return
	}
	m.compared = index
	o.electorate(m)
	hash := m.r.StateHash()
	known, old := o.states[index]
	if !old {
		o.states[index] = hash
		o.grants(m, index)
		o.noteToken(index, m.r.Table().LastToken())
		return
	}
	o.compared++
	if known != hash {
		o.s.fail("%s has state %x after entry %d, another has %x", m.name, hash, index, known)
	}
}

// grants looks at the grants of an entry. A waiter that has not come back since the leader changed
// keeps a lock for simKeeps of the new term at most. After that it gets none.
func (o *simOracle) grants(m *simMember, index uint64) {
	table, term := m.r.Table(), o.entries[index].term
	if len(o.tokens) == 0 || table.LastToken() == o.tokens[len(o.tokens)-1].last {
		return
	}
	held := false
	for lock := range o.s.shape.locks {
		v, _ := table.Info(simLock(lock))
		held = held || v.Held() && (v.Version == table.LastToken() || v.Holders > 1) // v shows only the first share
		asked, waits := o.asks[simAsk{v.ID, v.Owner, v.Request}]
		away := waits && v.Request != "" && asked >= o.oldTerm && asked < term // a plain wait may be enqueued
		if away && v.Version > o.tokens[len(o.tokens)-1].last && v.End > o.begun.Plus(simKeeps) {
			o.s.fail("%s is kept for %v of term %d for %q of %s, who has not asked in that term", v.ID, time.Duration(v.End-o.begun), term, v.Request, v.Owner)
		}
	}
	if index == o.sweep && !held {
		o.s.fail("entry %d gives token %d to a waiter whose turn is over", index, table.LastToken())
	}
}

func (o *simOracle) noteToken(index uint64, last int64) {
	if n := len(o.tokens); n == 0 || last > o.tokens[n-1].last {
		o.tokens = append(o.tokens, simToken{last, o.entries[index].term})
	}
}

// entryOf describes the entry that gave a token.
func (o *simOracle) entryOf(token int64) simToken {
	return o.tokens[slices.IndexFunc(o.tokens, func(t simToken) bool { return t.last >= token })]
}

// callerLeft notes that nobody waits for a call any more. The leader knows it at once if
// it has the call itself, otherwise after a while.
func (o *simOracle) callerLeft(k *simCall) {
	ask := k.ask()
	switch {
	case k.m == o.s.leader():
		o.noteLeft(k)
	case ask.request != "": // otherwise the client may ask again by then, which is the same to the table
		o.s.after(500*time.Millisecond, func() {
			if o.s.leader() == nil {
				o.callerLeft(k)
			} else {
				o.noteLeft(k)
			}
		})
	}
}

func (o *simOracle) noteLeft(k *simCall) {
	if k.run == nil || !k.run.over || k.run.shared || k.c.Cmd.Kind != command.Acquire || k.run.c.enqueued(k.ask()) {
		return
	}
	if k.askedAgain() { // a paused member hears late that the caller has left
		return
	}
	o.left[k.ask()] = simLeft{k.run.begun, o.s.leader().r.Table().LastToken(), k}
}

// askedAgain reports whether the client has begun another Acquire that the table takes for the same.
func (k *simCall) askedAgain() bool {
	return slices.ContainsFunc(k.run.c.ops[k.run.place+1:], func(op history.Op) bool {
		return op.Call == history.Acquire && simAsk{op.Lock, op.ClientID, op.RequestID} == k.ask()
	})
}

// memberDied reports whether the caller's member has died since the call. Then a grant may
// keep its TTL, although its caller has gone: only that member knew that it had not answered.
// It may even have proposed the grant after the caller left, as a release overtakes a Detach.
func (k *simCall) memberDied() bool { return !k.m.alive || k.m.life != k.life }

// hiddenByDisk reports whether a hanging disk hides a grant from the caller's member. That
// member proposed the entry, and cannot apply it. So it does not know the token that a Detach
// must name. The others cannot tell whether it has answered, so they must not shorten the
// grant. The check goes on when the disk answers again.
func (o *simOracle) hiddenByDisk(k *simCall, token int64) bool {
	m := k.m
	return m.alive && m.disk.hung && o.leaders[o.entryOf(token).term] == m.node && m.r.Table().LastToken() < token
}

// hiddenByCut reports whether the leader's answer cannot reach the caller's member. The leader
// cannot tell whether it has arrived, so it must not shorten the grant. The check goes on when
// the cut is mended, and the member has heard of the leader. Until then it holds its Detach back.
func (o *simOracle) hiddenByCut(k *simCall, leader *simMember) bool {
	return k.m != leader && (o.s.faults.cut(leader, k.m) || k.m.r.Status().Lead == 0)
}

// hiddenByLeaderChange reports whether a grant is from an earlier term. Its answer or its Detach
// may be lost with that leader. A Detach is never repeated: see Replica.Unheard.
func (o *simOracle) hiddenByLeaderChange(token int64, leader *simMember) bool {
	return o.entryOf(token).term != leader.r.Status().Term
}

// simKeeps is for how long a lock may be kept for a caller who has gone.
const simKeeps = command.Span(2 * time.Second)

// watchLocks looks now and then for locks that are kept for nobody. By the old rules
// they are: the calls that these may have been applied to are left out.
func (o *simOracle) watchLocks() {
	defer o.s.after(200*time.Millisecond, o.watchLocks)
	leader := o.s.leader()
	if leader == nil {
		return
	}
	now := leader.r.Table().Now()
	for lock := range o.s.shape.locks {
		v, _ := leader.r.Table().Info(simLock(lock))
		ask := simAsk{v.ID, v.Owner, v.Request}
		left, gone := o.left[ask]
		if !gone || v.Version <= left.last || left.begun <= o.oldRules || left.call.memberDied() {
			continue
		}
		if v.Version == left.call.run.told || o.twice[ask] {
			continue // another attempt of the call may have been answered: a shorter grant would make two holders
		}
		if o.hiddenByDisk(left.call, v.Version) || o.hiddenByCut(left.call, leader) || o.hiddenByLeaderChange(v.Version, leader) {
			continue
		}
		if o.kept[v.ID].token != v.Version {
			o.kept[v.ID] = simKept{v.Version, now}
		} else if now > o.kept[v.ID].since.Plus(command.Span(300*time.Millisecond)) && v.End > now.Plus(simKeeps) {
			o.s.fail("%s is kept for another %v for %q of %s, who had gone when it was granted", v.ID, time.Duration(v.End-now), v.Request, v.Owner)
		}
	}
}
