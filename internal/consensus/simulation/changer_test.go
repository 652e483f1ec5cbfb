package simulation

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// simChanger is an operator: members are added, removed, lose their disks and are
// replaced, and hand over the leadership.
type simChanger struct {
	s     *sim
	busy  int // what is begun and not complete
	added int
	grows bool
}

// begin has a small cluster grow by two. They are let in one by one, and vote at the same
// time: who misses that has a majority of those that it knows, and not of those there are.
func (g *simChanger) begin() {
	if g.s.shape.size < 5 {
		g.grows = true
		g.add()
		g.add()
	}
	g.s.after(g.s.draw(time.Second), g.step)
}

// joined notes that a newcomer has begun.
func (g *simChanger) joined(m *simMember) {
	g.busy--
	if !g.grows {
		return
	}
	m.disk.hung = true
	if g.busy == 0 {
		g.grows = false
		for _, m := range g.s.members {
			m.disk.mend()
		}
	}
}

func (g *simChanger) step() {
	if g.s.calm {
		return
	}
	if g.busy == 0 && g.s.leader() != nil {
		g.change()
	}
	g.s.after(g.s.draw(500*time.Millisecond), g.step)
}

// change begins something. A disk is lost in a cluster in which all is well: it must not
// be while others do not know yet who votes.
func (g *simChanger) change() {
	s := g.s
	records := s.leader().r.Status().Roster.Members
	rec := records[s.dice.IntN(len(records))]
	voters := 0
	for i := range records {
		if records[i].Voter {
			voters++
		}
	}
	switch kind := s.dice.IntN(4); {
	case kind == 0 && len(records) < 6, len(records) < 3:
		g.add()
	case kind == 1 && voters > 3:
		g.busy++
		g.wish("remove", membership.Change{Kind: membership.Remove, Name: rec.Name, Since: rec.Since}, func() { g.busy-- })
	case kind == 2 && s.united():
		g.busy++
		g.loseListedDisk(s.byNode(rec.Node))
	default:
		s.tally.Faults["transfer"]++
		g.ask(&membership.Request{Transfer: rec.Name}, func(*failure.Failure) {})
	}
}

func (g *simChanger) add() {
	g.busy++
	g.added++
	name := fmt.Sprintf("a%d", g.added)
	g.wish("add", membership.Change{Kind: membership.Add, Name: name, Address: name + ":1"}, func() { g.admit(g.s.newMember(name)) })
}

// loseListedDisk loses a disk as soon as the operator has read who votes, as Node.Members
// does. Before that, the cluster does not promise to do without an old voter.
func (g *simChanger) loseListedDisk(m *simMember) {
	s, leader := g.s, g.s.leader()
	listed := leader.r.Status().Roster.Index
	k := &simCall{s: s, m: leader, c: &replica.Call{Read: replica.ReadIndex, Done: make(chan struct{}, 1), Patience: replica.HoldLimit}}
	k.answer = func(f *failure.Failure) {
		s.after(0, func() { // not within the leader's turn
			if f == nil && !s.calm && s.united() && s.leader().r.Status().Roster.Index == listed {
				g.loseDisk(m)
			} else {
				g.busy--
			}
		})
	}
	k.arrive()
}

func (g *simChanger) loseDisk(m *simMember) {
	g.s.tally.Faults["lost disk"]++
	m.crash(true)
	m.empty()
	g.admit(m)
}

// simWish is a change that is asked for until it is made.
type simWish struct {
	g      *simChanger
	kind   string
	change membership.Change
	then   func()
	from   int  // how many changes were made before
	unsure bool // an answer has left it open whether it is made
}

func (g *simChanger) wish(kind string, c membership.Change, then func()) {
	w := &simWish{g: g, kind: kind, change: c, then: then, from: len(g.s.oracle.made)}
	w.ask()
}

func (w *simWish) ask() {
	s := w.g.s
	w.g.ask(&membership.Request{Change: w.change}, func(f *failure.Failure) {
		if f == nil {
			s.tally.Changes++
			s.tally.Faults["member: "+w.kind]++
			w.then()
			return
		}
		w.unsure = w.unsure || f.Outcome == failure.OutcomeUnknown
		pause := s.draw(200 * time.Millisecond)
		if s.one(3) {
			pause += time.Second
		}
		s.after(pause, func() {
			if !w.unsure && s.oracle.hasMade(w.change, w.from) {
				s.fail("the operator is told that no change was proposed, and %s of %s was made: %s", w.kind, w.change.Name, f.Message)
			}
			w.ask()
		})
	})
}

// ask brings a wish to a member. It, or the leader, may not live to answer.
func (g *simChanger) ask(w *membership.Request, then func(*failure.Failure)) {
	s := g.s
	living := s.living()
	if len(living) == 0 {
		s.after(simTick, func() { then(failure.NoLeader) })
		return
	}
	m := living[s.dice.IntN(len(living))]
	k := &simCall{s: s, m: m, answer: then, c: &replica.Call{Change: w, Done: make(chan struct{}, 1), Patience: 300*time.Millisecond + s.draw(5*time.Second)}}
	s.after(s.delay(), k.arrive)
	s.after(6*time.Second, func() {
		if !k.over {
			k.drop(frame.Cancelled)
			then(failure.TimedOut)
		}
	})
	if s.one(3) {
		s.after(s.draw(2*time.Millisecond), func() { s.faults.interrupt(m) })
	}
}

// admit has a member with an empty disk come to its place, as assembly does: it asks
// who knows it, has its old disk replaced, is bound, and joins. It may lose its disk
// again at once.
func (g *simChanger) admit(m *simMember) {
	s := g.s
	incarnation := s.dice.Uint64()>>1 | 1
	var come func()
	come = func() {
		living := s.living()
		if len(living) == 0 {
			s.after(simTick, come)
			return
		}
		host := living[s.dice.IntN(len(living))]
		rec := host.r.Status().Roster.Find(m.name)
		switch {
		case host.stopped || rec == nil:
			s.after(s.draw(100*time.Millisecond), come)
		case rec.Node == 0:
			g.ask(&membership.Request{Change: membership.Change{Kind: membership.Bind, Name: m.name, Node: incarnation}}, func(*failure.Failure) { s.after(s.draw(20*time.Millisecond), come) })
		case rec.Incarnation != incarnation:
			g.wish("replace", membership.Change{Kind: membership.Replace, Name: m.name, Since: rec.Since}, func() { s.after(s.draw(20*time.Millisecond), come) })
		case !s.calm && s.one(5):
			g.loseDisk(m)
		default:
			m.join(host, incarnation)
			g.joined(m)
		}
	}
	come()
}

// join makes an empty member one of a running cluster, by what its host tells it.
func (m *simMember) join(host *simMember, incarnation uint64) {
	theirs := host.bootstrap.Hello(m.name, startup.Asks)
	m.configure(membership.Names(theirs.Members))
	m.write(storage.Identity{Name: m.name, ClusterName: m.cfg.ClusterName, Incarnation: incarnation}, func(id storage.Identity) error {
		return startup.New(&m.cfg, id).Join(id, &theirs)
	})
	m.node = incarnation
	m.boot()
}
