package simulation

import (
	"slices"
	"time"
)

// simFaults is what befalls the members, their network, disks and clocks, and the
// clients.
type simFaults struct {
	s        *sim
	blocked  map[[2]int]bool
	rejected map[[2]int]bool // a firewall refuses these connections
	weather  time.Duration   // how much later a message may come
	breaks   int             // one of so many frames breaks its stream; 0: none does
	strikes  int
}

// cut reports whether nothing gets from one member to another.
func (f *simFaults) cut(from, to *simMember) bool {
	return f.blocked[[2]int{from.number, to.number}]
}

// refuses reports whether a dial is refused: by a firewall, or by a machine whose member is down.
func (f *simFaults) refuses(from, to *simMember) bool {
	return f.rejected[[2]int{from.number, to.number}] || !to.alive && !to.unpowered && !f.cut(from, to) && !f.cut(to, from)
}

// reject resets and refuses the connections between a member and most others. They take it for dead.
func (f *simFaults) reject(m *simMember) {
	f.note("refused connections")
	for _, o := range f.s.members {
		if !f.s.one(4) {
			f.rejected[[2]int{m.number, o.number}], f.rejected[[2]int{o.number, m.number}] = true, true
		}
	}
	for _, l := range f.s.linksOf(m) {
		if l.up && f.refuses(l.from, l.peer) {
			l.breakStream()
		}
	}
}

func (f *simFaults) unlucky() bool { return f.breaks > 0 && f.s.one(f.breaks) }

func (f *simFaults) unluckySnapshot() bool { return f.breaks > 0 && f.s.one(3) }

// offerDelay is how long a member takes to sync a snapshot that has come. That may outlast
// the term of its sender.
func (f *simFaults) offerDelay() time.Duration {
	if f.s.calm || !f.s.one(3) {
		return 0
	}
	f.note("late snapshot")
	return f.s.draw(10 * simElectionTicks * simTick)
}

func (f *simFaults) begin() {
	f.blocked, f.rejected = map[[2]int]bool{}, map[[2]int]bool{}
	f.s.after(f.s.draw(300*time.Millisecond), f.step)
}

func (f *simFaults) step() {
	if f.s.calm {
		return
	}
	f.strikes++
	if f.strikes%8 == 0 { // or nothing would be granted that could be broken
		f.relent()
	} else {
		f.strike()
	}
	f.s.after(f.s.draw(500*time.Millisecond), f.step)
}

func (f *simFaults) note(kind string) { f.s.tally.Faults[kind]++ }

// strike does one thing to somebody.
func (f *simFaults) strike() {
	s := f.s
	m, o := s.members[s.dice.IntN(len(s.members))], s.members[s.dice.IntN(len(s.members))]
	if leader := s.leader(); leader != nil && s.one(3) {
		m = leader
	}
	switch s.dice.IntN(21) {
	case 0, 1:
		f.stop(m, false)
	case 2, 3:
		if s.one(4) {
			f.strikeAll()
		} else {
			f.stop(m, true)
		}
	case 4, 5, 6, 7:
		f.restart()
	case 8, 9:
		f.pause(m)
	case 10:
		f.part(m)
	case 11:
		f.note("one-way cut")
		f.blocked[[2]int{m.number, o.number}] = true
	case 12:
		f.heal()
	case 13:
		f.note("delays")
		f.weather = s.draw(30 * time.Millisecond)
	case 14:
		f.note("breaking streams")
		f.breaks = 20 + s.dice.IntN(400)
	case 15:
		f.note("slow disk")
		m.disk.slow = s.draw(40 * time.Millisecond)
	case 16:
		f.note("hanging disk")
		m.disk.hung = true
		s.after(s.draw(2*time.Second), m.disk.mend)
	case 17:
		f.note("failing disk")
		m.disk.failing = true
		s.after(s.draw(500*time.Millisecond), m.disk.mend)
	case 18:
		f.note("clock rate")
		m.clock.skew(s.now, s.dice.Int64N(2*simFastest+1)-simFastest)
	case 19:
		f.strikeClient(s.clients[s.dice.IntN(len(s.clients))])
	case 20:
		f.reject(m)
	}
}

// pause stops a member's process for a while, as SIGSTOP does. What is sent to it
// meanwhile waits for it, or is lost with the streams, as when its machine is suspended.
func (f *simFaults) pause(m *simMember) {
	if !m.alive || m.stopped {
		return
	}
	f.note("pause")
	m.pause()
	f.s.after(f.s.draw(3*time.Second), m.resume)
	if f.s.one(2) {
		f.note("pause that loses what is sent")
		f.s.after(f.s.draw(2*time.Millisecond), func() {
			for _, l := range f.s.linksOf(m) {
				l.breakStream()
			}
		})
	}
}

// betweenTurns may stop a member that has just been elected, while the first entry of its
// term is on its way: no other moment is as bad.
func (f *simFaults) betweenTurns(m *simMember) {
	if m.r.Status().Starting && !f.s.calm && f.s.one(4) {
		f.note("pause in the first entry")
		f.pause(m)
	}
}

func (f *simFaults) strikeClient(c *simClient) {
	if f.s.one(2) {
		f.note("answers lost")
		c.deaf = true
		f.s.after(f.s.draw(time.Second), func() { c.deaf = false })
		return
	}
	f.note("client cut off")
	c.cut = true
	f.s.after(f.s.draw(3*time.Second), func() { c.cut = false })
}

// part cuts some members off from all others.
func (f *simFaults) part(group ...*simMember) {
	f.note("isolation")
	for _, m := range group {
		for _, other := range f.s.members {
			if !slices.Contains(group, other) {
				f.blocked[[2]int{m.number, other.number}], f.blocked[[2]int{other.number, m.number}] = true, true
			}
		}
	}
}

// interrupt ends what a member, or the leader, is at.
func (f *simFaults) interrupt(m *simMember) {
	if leader := f.s.leader(); leader != nil && f.s.one(2) {
		m = leader
	}
	switch {
	case f.s.calm:
	case f.s.one(2):
		f.part(m)
	default:
		f.stop(m, f.s.one(2))
	}
}

// beginsChange may take the power of a member that writes a change of those who vote. Its
// disk is slow before that, so that it may have got the next one, too. It is started again
// where few others can tell it what it has missed.
func (f *simFaults) beginsChange(m *simMember) {
	if f.s.calm || !f.s.one(2) {
		return
	}
	m.disk.slow = 100 * time.Millisecond
	f.s.after(f.s.draw(200*time.Millisecond), func() {
		if f.s.calm || !m.alive || m.stopped {
			return
		}
		f.note("power cut in a change")
		m.crash(true)
		if f.s.one(2) {
			f.part(m, f.s.members[f.s.dice.IntN(f.s.shape.size)])
		}
		f.s.after(f.s.draw(100*time.Millisecond), func() { f.start(m) })
	})
}

// strikeAll takes all members down at once, by a power cut or not, and starts them
// again.
func (f *simFaults) strikeAll() {
	f.note("restart of all")
	torn := f.s.one(2)
	for _, m := range f.s.living() {
		m.crash(torn)
	}
	for _, c := range f.s.clients {
		if c.last != nil && f.s.one(4) { // it runs in the same process
			c.vanish(c.last)
		}
	}
	f.s.after(f.s.draw(200*time.Millisecond), f.restartAll)
}

func (f *simFaults) restartAll() {
	for range f.s.members {
		f.restart()
	}
}

// stop takes a member down.
func (f *simFaults) stop(m *simMember, torn bool) {
	if !m.alive {
		return
	}
	if torn {
		f.note("power cut")
	} else {
		f.note("crash")
	}
	m.crash(torn)
}

func (f *simFaults) restart() {
	for _, m := range f.s.members {
		if f.start(m) {
			return
		}
	}
}

// start starts a member that is down, and reports whether it was.
func (f *simFaults) start(m *simMember) bool {
	if m.alive || m.gone || m.node == 0 {
		return false
	}
	m.disk.mend()
	m.boot()
	return true
}

// heal mends the network.
func (f *simFaults) heal() {
	clear(f.blocked)
	clear(f.rejected)
	f.weather, f.breaks = 0, 0
	for _, m := range f.s.living() {
		for _, l := range f.s.linksOf(m) {
			if l.from == m && l.up {
				l.pump()
			}
		}
	}
}

// relent ends all of it.
func (f *simFaults) relent() {
	f.heal()
	for _, m := range f.s.members {
		m.disk.mend()
		m.resume()
	}
	f.restartAll()
	for _, c := range f.s.clients {
		c.cut, c.deaf = false, false
	}
}
