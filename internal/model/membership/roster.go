package membership

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/base/errtext"
	"github.com/raftlock/raftlock/internal/model/codec"
)

// Member is one place in the cluster. A place without a node waits for the
// member that is to have it.
type Member struct {
	Name string
	// Since is the tenancy: the index of the entry that made the place, or
	// emptied it the last time. Names come back, tenancies do not.
	Since       uint64
	Node        uint64 // the id in raft; 0: nobody has come yet
	Incarnation uint64
	Voter       bool
	Address     string // what it was added with; "" of an initial member
}

// Roster is who belongs to the cluster: a function of the log, like the lock
// table, and part of every snapshot. A roster never changes; a change of the
// members makes another one.
//
// Rosters of one cluster form one line, so that of two members that know each
// other differently the one with the greater index is right, and the other is
// behind, or has been removed.
type Roster struct {
	Index   uint64   // of the last entry that changed the members
	Members []Member // by name
}

// ValidNode reports whether a member may have this id in raft. 0 means nobody there, and raft
// keeps the two highest numbers for its own threads.
func ValidNode(id uint64) bool { return id != 0 && id < 1<<64-2 }

// errNoFit is in the error of a change that does not fit the members.
var errNoFit = errtext.New("invalid membership change")

func compareNames(r Member, name string) int { return cmp.Compare(r.Name, name) }

// Find returns the place of a name, nil when there is none.
func (t *Roster) Find(name string) *Member {
	i, ok := slices.BinarySearchFunc(t.Members, name, compareNames)
	if !ok {
		return nil
	}
	return &t.Members[i]
}

// ByNode returns the place of a node, nil when it has none.
func (t *Roster) ByNode(node uint64) *Member {
	for i := range t.Members {
		if node != 0 && t.Members[i].Node == node {
			return &t.Members[i]
		}
	}
	return nil
}

// Voters counts the members that vote.
func (t *Roster) Voters() (n int) {
	for i := range t.Members {
		if t.Members[i].Voter {
			n++
		}
	}
	return n
}

// Apply returns the roster after a change that stands at index in the log. The
// error is around errNoFit when the change does not fit, and must be ignored
// then by every member alike.
func (t *Roster) Apply(c *Change, index uint64) (*Roster, error) {
	if why := t.misfit(c); why != "" {
		return nil, fmt.Errorf("%w: member %q: %s", errNoFit, c.Name, why)
	}
	next := &Roster{Index: index, Members: slices.Clone(t.Members)}
	if c.Kind == Add {
		at, _ := slices.BinarySearchFunc(next.Members, c.Name, compareNames)
		next.Members = slices.Insert(next.Members, at, Member{Name: c.Name, Since: index, Address: c.Address})
		return next, nil
	}
	at, _ := slices.BinarySearchFunc(next.Members, c.Name, compareNames)
	r := &next.Members[at]
	switch c.Kind {
	case Remove:
		next.Members = slices.Delete(next.Members, at, at+1)
	case Replace:
		r.Since, r.Node, r.Incarnation, r.Voter = index, 0, 0, false
	case Bind:
		r.Node, r.Incarnation = c.Node, c.Node
	case Promote:
		r.Voter = true
	case Demote:
		r.Voter = false
	}
	return next, nil
}

// misfit says why a change does not fit, "" when it does.
func (t *Roster) misfit(c *Change) string {
	r := t.Find(c.Name)
	switch {
	case c.Kind == Add && r != nil:
		return "there is one"
	case c.Kind == Add:
		return ""
	case r == nil || r.Since != c.Since:
		return "that membership does not exist"
	case c.Kind == Bind && (r.Node != 0 || c.Node == 0 || t.ByNode(c.Node) != nil):
		return "the member already has a node ID, or the new node ID is zero or in use"
	case c.Kind != Bind && r.Node != c.Node:
		return "the membership belongs to another node"
	case c.Kind == Promote && (r.Node == 0 || r.Voter):
		return "it is not a learner"
	case c.Kind == Demote && !r.Voter:
		return "it is not a voter"
	case c.Kind != Bind && c.Kind != Promote && r.Voter && t.Voters() == 1:
		return "it is the last voter"
	}
	return ""
}

// Hash is equal on members with the same roster.
func (t *Roster) Hash() uint64 {
	h := codec.HashWord(codec.HashSeed+4, t.Index)
	for i := range t.Members {
		r := &t.Members[i]
		h = codec.HashString(h, r.Name)
		h = codec.HashString(h, r.Address)
		h = codec.HashWord(h, r.Since)
		h = codec.HashWord(h, r.Node)
		h = codec.HashWord(h, r.Incarnation)
		if r.Voter {
			h = codec.HashWord(h, 1)
		}
	}
	return codec.HashEnd(h)
}

// NameOf is a node's name; "" if it is no member.
func (t *Roster) NameOf(node uint64) string {
	if m := t.ByNode(node); m != nil {
		return m.Name
	}
	return ""
}
