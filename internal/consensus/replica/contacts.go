package replica

import (
	"github.com/raftlock/raftlock/internal/model/membership"
)

// Contacts is what a leader needs to know to replace members without an operator.
type Contacts struct {
	Roster *membership.Roster
	Term   uint64
	Leads  bool // it serves as the leader; otherwise the fields below are empty
	// Settled: it has led long enough to have heard all members that are up.
	Settled bool
	// Changing: a request is under way, so the roster may be about to change.
	Changing bool
	// Heard has the nodes that have spoken within two election timeouts, and this one.
	Heard map[uint64]bool
	// Missing names the voters that are silent, or whose connection has ended.
	Missing []string
}

// Contacts returns a value that belongs to the caller.
func (r *Replica) Contacts() Contacts {
	c := Contacts{Roster: r.roster, Term: r.term, Leads: r.leader.servesAndStays()}
	if !c.Leads {
		return c
	}
	c.Changing = !r.changes.idle()
	limit := 2 * r.cfg.ElectionTicks
	c.Settled, c.Heard = r.ticks-r.leader.since > limit, map[uint64]bool{r.cfg.Self: true}
	for node := range r.links.heard {
		c.Heard[node] = r.links.silence(node, r.ticks) <= limit
	}
	for _, m := range r.roster.Members {
		if m.Voter && (!c.Heard[m.Node] || !r.Connected(m.Node)) {
			c.Missing = append(c.Missing, m.Name)
		}
	}
	return c
}
