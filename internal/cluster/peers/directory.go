package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// directory is the way to every peer, as of the newest roster that this member knows. It
// never changes: the loop makes a new one when the members change.
type directory struct {
	roster *membership.Roster
	byName map[string]*outbox // the peers of the roster that have come
	byNode map[uint64]*outbox // the same, and removed ones until RemovePeers
	// vacant are the members that have not come yet, each with what stops dialing it.
	vacant map[string]context.CancelFunc
	// atStart are the members at the moment when this one became ready, without those that
	// were removed since. The configuration can be right only about them.
	atStart membership.Roster
	// startTold: atStart is from a peer, and holds only until the log has come as far.
	startTold bool
}

// noteStart sets atStart of a new directory. Only the log decides it: a roster from a peer
// has other addresses, and that of a new member lacks the empty places.
func (d *directory) noteStart(old *directory, ready bool) {
	told := d.roster.Voters() == 0 // a peer does not tell who votes
	switch {
	case !ready || old.startTold: // this member reads changes that may be older than its configuration
		d.atStart, d.startTold = *d.roster, told
	case told:
		d.atStart = old.atStart
	default:
		d.atStart.Members = slices.DeleteFunc(slices.Clone(old.atStart.Members), func(m membership.Member) bool { return d.roster.Find(m.Name) == nil })
	}
}

// addedSinceStart reports whether a member was added after the configuration was read. A
// member that was only replaced keeps its address in the log, although it may have moved.
func (d *directory) addedSinceStart(m *membership.Member) bool {
	was := d.atStart.Find(m.Name)
	if was == nil {
		return true
	}
	// A new address alone does not show it: a roster from a peer has addresses for all members,
	// also for those that were never added.
	hasNewAddress := was.Address != m.Address
	isSameNode := m.Node != 0 && was.Node == m.Node
	return hasNewAddress && !isSameNode
}

// cameBackUnseen reports whether a name was added again while this member was down or not
// ready. The configuration may be older or newer than that. So a peer must confirm the address.
// That peer may be outdated. If the member itself confirms the configured address, that wins.
func (p *Peers) cameBackUnseen(m *membership.Member) bool {
	if p.cfg.Stored == nil || p.bootstrap.SaidAddress(m.Node) == p.cfg.Boot.InitialCluster[m.Name] {
		return false
	}
	was := p.cfg.Stored.Find(m.Name)
	if was == nil || was.Address == m.Address || p.bootstrap.ToldAddress(m.Name) != m.Address {
		return false
	}
	return m.Since > was.Since || was.Node != 0 && was.Node != m.Node // a roster from a peer has no tenancies
}

// learn adds the members that a peer knows and this member's log does not name yet. The
// leader may be one of them, and the log only grows through the leader.
func (p *Peers) learn(theirs *startup.Hello) {
	p.bootstrap.NoteStarted(theirs)
	p.bootstrap.NoteAddresses(theirs)
	told := p.bootstrap.NewerMembers(theirs)
	if told == nil || !p.loop.IsRunning() {
		return
	}
	if _, err := p.loop.Look(p.life.Ctx, func(r *replica.Replica) bool { return r.LearnMembers(told) }); err == nil {
		_ = p.loop.FinishTurn(p.life.Ctx) // an error is the end of this member
	}
}

// AddPeers implements loop.Network. It also dials the members that have not come yet.
func (p *Peers) AddPeers(now *membership.Roster) {
	old, self := p.directory.Load(), p.bootstrap.Identity().NodeID()
	next := &directory{roster: now, byName: map[string]*outbox{}, byNode: map[uint64]*outbox{}, vacant: p.dialVacant(old.vacant, now)}
	maps.Copy(next.byNode, old.byNode)
	next.noteStart(old, p.loop.IsReady())
	var added []*outbox
	for i := range now.Members {
		m := &now.Members[i]
		if m.Node == 0 || m.Node == self {
			continue
		}
		o := next.byNode[m.Node]
		if o == nil {
			o = newOutbox(p, m.Name, m.Node)
			next.byNode[m.Node] = o
			added = append(added, o)
		}
		next.byName[m.Name] = o
	}
	p.bootstrap.SetMembers(now)
	p.directory.Store(next)
	for _, o := range added { // only now: its hello tells the members and their addresses, and may be the only one
		p.life.Go("outbox", func() {
			defer o.cancel()
			o.run(o.ctx)
		})
	}
}

// RemovePeers implements loop.Network. What is queued for a removed peer may be the answer
// to the call that removed it.
func (p *Peers) RemovePeers() {
	next := *p.directory.Load()
	next.byNode = maps.Clone(next.byNode)
	var gone []*outbox
	for _, node := range slices.Sorted(maps.Keys(next.byNode)) {
		if o := next.byNode[node]; next.byName[o.name] != o {
			gone = append(gone, o)
			delete(next.byNode, node)
		}
	}
	p.forgetClients(next.roster)
	p.directory.Store(&next)
	for _, o := range gone {
		o.closeAfterFlush()
	}
}

// NoteRemoval implements loop.Network. The configured address of the name counts no more.
func (p *Peers) NoteRemoval(name string) {
	next := *p.directory.Load()
	if !p.loop.IsReady() || next.startTold {
		return // the removal may be older than the configuration
	}
	next.atStart.Members = slices.DeleteFunc(slices.Clone(next.atStart.Members), func(m membership.Member) bool { return m.Name == name })
	p.directory.Store(&next)
}

// Address is where a peer is reached: where the configuration says, or what the
// log has for a name that the configuration lacks, or that was added again since.
func (p *Peers) Address(name string) (string, error) {
	if p.cfg.AddressOf != nil {
		if addr := p.cfg.AddressOf(name); addr != "" {
			return addr, nil
		}
	}
	d, configured := p.directory.Load(), p.cfg.Boot.InitialCluster[name]
	m := d.roster.Find(name)
	rosterHasAddress := m != nil && m.Address != ""
	if rosterHasAddress && p.prefersRoster(d, m, configured) {
		if m.Since > snapshot.FirstIndex {
			return m.Address, nil
		}
		// Not from the log but from a peer, whose word may be outdated. The member's own counts more.
		if configured == "" || p.bootstrap.SaidAddress(m.Node) != configured {
			return cmp.Or(p.bootstrap.ToldAddress(name), m.Address), nil
		}
	}
	if configured != "" {
		return configured, nil
	}
	if addr := p.bootstrap.ToldAddress(name); addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("no address of member %q is known: InitialCluster does not name it", name)
}

// prefersRoster reports whether the configured address of a member is missing, or older than the roster's.
func (p *Peers) prefersRoster(d *directory, m *membership.Member, configured string) bool {
	return configured == "" || d.addedSinceStart(m) || p.cameBackUnseen(m)
}

// addresses are where all members are reached, as far as this one knows.
func (p *Peers) addresses() map[string]string {
	all := map[string]string{}
	for _, m := range p.directory.Load().roster.Members {
		if addr, err := p.Address(m.Name); err == nil {
			all[m.Name] = addr
		}
	}
	return all
}

// Both must end well within a handshake.
const (
	catchUpLimit = startup.HandshakeTimeout / 4
	admitLimit   = startup.HandshakeTimeout / 2
)

// catchUp reports whether this member knows all changes of the members that were made
// before. It asks a majority.
func (p *Peers) catchUp() bool {
	ctx, cancel := p.life.Clock.WithTimeout(p.life.Ctx, runqueue.Stretch(catchUpLimit))
	defer cancel()
	return p.loop.CatchUp(ctx)
}

// maxAdmissions may go on at a time. Each takes a socket, also after its hello's stream has
// ended. A new member causes at most three.
const maxAdmissions = 64

// admit gives the place that waits for it to a member that has come with an
// empty storage. The place is its own when the log says so, not before.
//
// It returns after admitLimit, but the admission goes on: a dial alone may take longer.
func (p *Peers) admit(theirs *startup.Hello) error {
	if p.admitting.Add(1) > maxAdmissions {
		p.admitting.Add(-1)
		return fmt.Errorf("admit %s: too many members are joining at once", theirs.Name)
	}
	ctx, cancel := p.life.Clock.WithTimeout(p.life.Ctx, runqueue.Stretch(admitLimit))
	defer cancel()
	done := make(chan error, 1)
	p.life.Go("admit a new member", func() {
		defer p.admitting.Add(-1)
		done <- p.bind(theirs)
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("admit %s: timed out: check its peer address, and that the cluster has a leader", theirs.Name)
	}
}

// bind asks the leader to give a newcomer its place, if the newcomer still waits.
func (p *Peers) bind(theirs *startup.Hello) error {
	// The request may arrive late. So it names the tenancy, which a roster from a peer lacks.
	place := p.directory.Load().roster.Find(theirs.Name)
	if place == nil || place.Since <= snapshot.FirstIndex {
		return fmt.Errorf("admit %s: this member's log does not list it yet", theirs.Name)
	}
	if err := p.stillWaits(p.life.Ctx, theirs); err != nil {
		return fmt.Errorf("admit %s: %w", theirs.Name, err)
	}
	ctx, cancel := p.life.Clock.WithTimeout(p.life.Ctx, runqueue.Stretch(admitLimit))
	defer cancel()
	bind := membership.Change{Kind: membership.Bind, Name: theirs.Name, Since: place.Since, Node: theirs.Incarnation}
	if f, _ := p.loop.ChangeMembers(ctx, &membership.Request{Change: bind}); f != nil { // f says why ctx has ended
		return fmt.Errorf("admit %s: %s", theirs.Name, f.Message)
	}
	return nil
}

// stillWaits asks the sender of a hello whether it still waits for a place. A member that was
// paused reads old hellos. Their sender may have been admitted and replaced since.
func (p *Peers) stillWaits(ctx context.Context, theirs *startup.Hello) error {
	stream, answer, err := p.greet(ctx, theirs.Name, startup.Asks)
	if err == nil {
		_ = stream.Close() // it has answered
	}
	switch {
	case answer.Incarnation == theirs.Incarnation && answer.Members == nil:
		return nil
	case err != nil && answer.Name == "":
		return fmt.Errorf("check its peer address: %w", err)
	}
	return errors.New("another member answers at its peer address, or it was admitted before")
}
