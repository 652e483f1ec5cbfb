package startup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// Bootstrap turns members into a cluster, once. The first start has three steps:
//
//  1. Each member meets every other initial member.
//  2. The member with the smallest name makes the cluster id and the list of members, and
//     saves them. The others copy both.
//  3. When all have them, each member is Started. From then on a majority is enough.
//
// A majority is not enough in step 1. Say two of three have granted a lock, one of them is
// wiped, and the other is down. The wiped one and the third would be a new, empty majority.
//
// A member that is added later skips these steps: one running member tells it everything.
type Bootstrap struct {
	clock   clock.Clock
	storage storage.Storage
	hello   Hello    // without Identity
	strays  []string // as the last round has met them, see isVoid
	// doubted is the members of a member that was found to be a second cluster, see MarkSplit.
	// It is nil in all others.
	doubted  *membership.Roster
	joinOnly bool

	mu struct {
		sync.Mutex
		identity storage.Identity
		roster   *membership.Roster // who belongs to the cluster by now; nil before the member runs
		told     map[string]string  // peer addresses, as other members have told them
		said     map[uint64]string  // by node: the peer address that a member has told of itself
		empty    map[string]bool    // by name: the initial member had no cluster in its last hello
		servedIn uint64             // the cluster id with which a started peer has dialed, see NoteStarted
		obstacle string             // see Obstacle
	}
}

// errNotYet says that the members do not agree yet.
var errNotYet = errors.New("not all members are reachable")

// New returns the bootstrap of a member with this identity. Open calls it.
func New(cfg *Config, id storage.Identity) *Bootstrap {
	a := &Bootstrap{
		clock: cfg.Clock, storage: cfg.Storage, joinOnly: cfg.JoinOnly,
		hello: Hello{
			Protocol: frame.Protocol, Entries: int(command.NewestFormat),
			Initial: membership.Names(cfg.InitialCluster), ClientAddress: cfg.ClientAddress,
		},
	}
	a.mu.identity = id
	return a
}

// Identity is who this member is by now.
func (a *Bootstrap) Identity() storage.Identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.identity
}

// Hello is this member's hello to target as of now.
func (a *Bootstrap) Hello(target string, why Purpose) Hello {
	h := a.hello
	a.mu.Lock()
	defer a.mu.Unlock()
	h.Identity, h.Target = a.mu.identity, target
	h.Forgotten, h.Left = nil, leftClusters(&a.mu.identity)
	h.Frames, h.Calls, h.Snapshot = why == SendsRaft, why == SendsCalls, why == SendsSnapshot
	switch {
	case a.mu.roster != nil:
		h.Members, h.MembersAt = memberIDs(a.mu.roster), a.mu.roster.Index
		h.Initial = membership.Names(h.Members)
		h.told = a.mu.roster.Voters() == 0 // a peer does not tell who votes
	case h.Members != nil:
		h.MembersAt = max(h.JoinedAt, snapshot.FirstIndex)
	}
	return h
}

// SetMembers sets who belongs to the cluster by now.
func (a *Bootstrap) SetMembers(now *membership.Roster) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.roster = now
}

// NewerMembers returns the members as a peer knows them, if the peer is ahead of this member.
// Otherwise it returns nil. It also returns nil if the address of a new name is missing: this
// member could not answer a leader whose address it does not know.
func (a *Bootstrap) NewerMembers(theirs *Hello) *membership.Roster {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.roster == nil || theirs.MembersAt <= a.mu.roster.Index || !isOfPeer(&a.mu.identity, theirs) {
		return nil
	}
	return a.toldMembers(theirs, a.mu.roster)
}

// toldMembers is the members in a hello, or nil if an address is neither there nor in old.
func (a *Bootstrap) toldMembers(theirs *Hello, old *membership.Roster) *membership.Roster {
	told := rosterOf(&storage.Identity{Members: theirs.Members, Joined: true, JoinedAt: theirs.MembersAt})
	for i := range told.Members {
		m := &told.Members[i]
		m.Address = theirs.Addresses[m.Name]
		if m.Address == "" && m.Node != 0 && !slices.Contains(a.hello.Initial, m.Name) {
			known := old.Find(m.Name)
			if known == nil {
				return nil
			}
			m.Address = known.Address
		}
	}
	return told
}

// isOfPeer reports whether a hello is of a member of this member's cluster that knows this member.
func isOfPeer(id *storage.Identity, theirs *Hello) bool {
	sameCluster := theirs.ClusterName == id.ClusterName && theirs.ClusterID == id.ClusterID
	m, listed := theirs.Members[theirs.Name]
	listsOwnDisk := listed && m.Incarnation == theirs.Incarnation
	knowsThisMember := theirs.Members[id.Name] == id.Members[id.Name]
	return sameCluster && listsOwnDisk && knowsThisMember
}

// NoteAddresses keeps the addresses that a peer tells. Those that this member was told at its
// admission are not on disk, and its configuration may lack the leader. A peer that is behind
// may lead, too. Of that one it keeps only its own address, and only if it has none.
func (a *Bootstrap) NoteAddresses(theirs *Hello) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.roster == nil || !isOfPeer(&a.mu.identity, theirs) {
		return
	}
	told, said := map[string]string{}, map[uint64]string{}
	if theirs.MembersAt < a.mu.roster.Index {
		if m := a.mu.roster.Find(theirs.Name); m != nil && m.Incarnation == theirs.Incarnation {
			maps.Copy(told, a.mu.told)
			told[m.Name] = cmp.Or(told[m.Name], theirs.Addresses[m.Name])
			a.mu.told = told
		}
		return
	}
	for name, m := range theirs.Members {
		told[name], said[m.NodeID] = cmp.Or(theirs.Addresses[name], a.mu.told[name]), a.mu.said[m.NodeID]
	}
	if addr := theirs.Addresses[theirs.Name]; addr != "" {
		said[theirs.Members[theirs.Name].NodeID] = addr
	}
	a.mu.told, a.mu.said = told, said
}

// NoteStarted notes a peer that has started in this member's cluster. A member that missed
// the end of the first start cannot ask for that if all members that it knows were removed.
func (a *Bootstrap) NoteStarted(theirs *Hello) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if isServedBy(&a.mu.identity, theirs) {
		a.mu.servedIn = theirs.ClusterID
	}
}

// isServed reports whether NoteStarted has seen a peer of this member's present cluster.
func (a *Bootstrap) isServed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.servedIn == a.mu.identity.ClusterID
}

// Loading reports whether this member has a cluster, but has not read its members yet.
func (a *Bootstrap) Loading() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.identity.Started && a.mu.roster == nil
}

// ToldAddress is where this member was told that another one is reached.
func (a *Bootstrap) ToldAddress(name string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.told[name]
}

// SaidAddress is where a member has said that it is reached itself; "" if it has not.
func (a *Bootstrap) SaidAddress(node uint64) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.said[node]
}

// memberIDs are the members as a hello says them; a place that waits has no numbers.
func memberIDs(t *membership.Roster) map[string]storage.MemberID {
	ids := map[string]storage.MemberID{}
	for i := range t.Members {
		r := &t.Members[i]
		ids[r.Name] = storage.MemberID{NodeID: r.Node, Incarnation: r.Incarnation}
	}
	return ids
}

// rosterOf is the roster in an identity: the initial members, or those that a joined member
// was told of.
func rosterOf(id *storage.Identity) *membership.Roster {
	t := &membership.Roster{Index: max(id.JoinedAt, snapshot.FirstIndex)}
	for _, name := range membership.Names(id.Members) {
		m := id.Members[name]
		t.Members = append(t.Members, membership.Member{
			Name: name, Since: snapshot.FirstIndex, Node: m.NodeID, Incarnation: m.Incarnation, Voter: !id.Joined,
		})
	}
	return t
}

// RandomID returns a random number other than 0, raft's "nobody", and in the
// lower half, for raft keeps the highest numbers for its own threads.
func RandomID() uint64 {
	for {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails, says its doc
		if id := binary.BigEndian.Uint64(b[:]) >> 1; id != 0 {
			return id
		}
	}
}

// Run asks every member until all agree and this one is Started. It
// returns early when ctx ends, or this member finds that it lost its disk.
// It calls stuck after each round that ends at an Obstacle.
func (a *Bootstrap) Run(ctx context.Context, pause time.Duration, ask askFunc, stuck func(why string)) error {
	if a.doubted != nil {
		return a.listen(ctx)
	}
	wait := a.clock.NewTimer(0)
	defer wait.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-wait.C:
		}
		err := a.round(ctx, a.askAll(ctx, ask).of)
		if err == nil && a.Identity().Started {
			return nil
		}
		if err != nil && !errors.Is(err, errNotYet) {
			return err
		}
		a.noteObstacle(err)
		if why := a.Obstacle(); why != "" {
			stuck(why)
		}
		wait.Reset(pause)
	}
}

// splitPause is how long a member listens at its start if it was a second cluster before.
// The real cluster dials it once a second, and ends it again within that time. Without the
// pause, it would grant locks each time that its supervisor restarts it.
const splitPause = 2 * HandshakeTimeout

// listen starts a doubted member again, unless it is ended within splitPause. It asks nobody:
// its first start is over, and the members of that time may be gone.
func (a *Bootstrap) listen(ctx context.Context) error {
	wait := a.clock.NewTimer(splitPause)
	defer wait.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-wait.C:
	}
	defer a.SetMembers(nil) // it is Loading from now on
	id := a.Identity()
	id.Started = true
	return a.save(id, a.storage.SaveIdentity)
}

// MarkSplit notes that this member was found to be a second cluster, for its next start.
// Nothing else writes to the storage any more.
func (a *Bootstrap) MarkSplit() error {
	id := a.Identity()
	id.Started = false
	return a.save(id, a.storage.SaveIdentity)
}

// round meets the others once and takes the next step, if there is one.
func (a *Bootstrap) round(ctx context.Context, ask askFunc) error {
	mine := a.Identity()
	met, answers := map[string]Hello{}, map[string]Hello{}
	var missing []string
	var doubts []*Refusal
	vacant := false
	var lost, unsure, outdated error
	others := a.others(&mine)
	for _, name := range others {
		theirs, err := ask(ctx, name)
		answers[name] = theirs
		switch {
		case errors.Is(err, membership.ErrDiskLost), errors.Is(err, membership.ErrRemoved):
			lost = err // unless another one knows better
		case errors.Is(err, errUnsure):
			unsure = fmt.Errorf("%w: %w", membership.ErrDiskLost, err)
			doubts = append(doubts, theirs.Refusal)
		case errors.Is(err, ErrVacant):
			vacant = true
		case err != nil && !isServedBy(&mine, &theirs):
			missing = append(missing, name)
		case hasPlaceAt(&mine, &theirs):
			outdated = checkWayBack(&mine, &theirs)
			if outdated == nil {
				return a.Join(mine, &theirs)
			}
		default:
			met[name] = theirs
		}
	}
	switch {
	case vacant:
		return errNotYet // who does not know of the place is behind
	case lost != nil:
		return lost
	case outdated != nil && len(missing) > 0:
		return errNotYet // a missing one may serve with that directory, and let this member join
	case outdated != nil:
		return outdated
	case areMajority(doubts, len(others)+1):
		return errNotYet // they will know when they have a leader
	case unsure != nil && a.allEmpty(missing):
		return unsure // there is nobody left who could know better
	}
	if mine.Members != nil {
		if a.isVoid(&mine, answers) {
			return a.forget(mine)
		}
		return a.conclude(mine, met, len(missing) > 0)
	}
	if len(missing) > 0 {
		return errNotYet
	}
	return a.form(mine, met)
}

// areMajority reports whether the members that have refused may be enough to elect a leader.
// There can be fewer voters than names: a member that was replaced does not vote at first.
func areMajority(refusals []*Refusal, names int) bool {
	voters := names
	for _, r := range refusals {
		if r.Voters > 0 {
			voters = min(voters, r.Voters)
		}
	}
	return len(refusals) > voters/2
}

// isServedBy reports whether a peer has started in this member's cluster, and knows this
// member. That counts even if the handshake failed, because the peer has replaced another.
func isServedBy(id *storage.Identity, theirs *Hello) bool {
	sameCluster := id.ClusterID != 0 && theirs.ClusterID == id.ClusterID
	knowsThisDisk := theirs.Members[id.Name].Incarnation == id.Incarnation
	return theirs.Started && sameCluster && knowsThisDisk
}

// isVoid reports whether the first start can never end, because a disk was lost during it.
// That is so if all others answer, none has started in this cluster, and at least one has
// another disk or another cluster id, or will not copy this one again. Those are the strays.
//
// Two rounds must agree. Then only the lost disks can have started. They are no majority,
// so no lock was granted.
func (a *Bootstrap) isVoid(mine *storage.Identity, answers map[string]Hello) bool {
	var strays []string
	lost := 0
	for _, name := range membership.Names(mine.Members) {
		theirs := answers[name]
		switch {
		case name == mine.Name:
		case theirs.Name != name || theirs.ClusterName != mine.ClusterName,
			theirs.Started && (theirs.ClusterID == mine.ClusterID || theirs.Members[mine.Name].Incarnation != mine.Incarnation):
			a.strays = nil
			return false
		case theirs.Incarnation != mine.Members[name].Incarnation:
			lost++
			strays = append(strays, name)
		case theirs.ClusterID != 0 && theirs.ClusterID != mine.ClusterID, theirs.hasMovedOn(mine.ClusterID):
			strays = append(strays, name)
		}
	}
	again := len(strays) > 0 && slices.Equal(strays, a.strays)
	a.strays = strays
	return again && lost <= len(mine.Members)/2
}

// forget drops this member's cluster, so that the first start begins again. The member keeps
// its incarnation: a peer may have started with it meanwhile. See Join.
func (a *Bootstrap) forget(mine storage.Identity) error {
	a.strays = nil
	if !isLastForgotten(&mine, mine.ClusterID) {
		mine.Forgotten = append(slices.Clip(mine.Forgotten), storage.Identity{ClusterID: mine.ClusterID, Members: mine.Members})
	}
	mine.ClusterID, mine.Members = 0, nil
	return a.save(mine, a.storage.SaveIdentity)
}

// form gives this member the cluster: that of a member that has one, or a new
// one if it is for this member to make it.
func (a *Bootstrap) form(mine storage.Identity, met map[string]Hello) error {
	if a.joinOnly {
		return errNotYet
	}
	formed := mine
	formed.Members = map[string]storage.MemberID{mine.Name: {NodeID: mine.Incarnation, Incarnation: mine.Incarnation}}
	for name, theirs := range met {
		formed.Members[name] = storage.MemberID{NodeID: theirs.Incarnation, Incarnation: theirs.Incarnation}
	}
	if !possibleIDs(formed.Members) {
		return errNotYet // a peer says what no member says
	}
	if err := checkMostDisksStay(&formed); err != nil {
		return err
	}
	for _, name := range membership.Names(met) {
		theirs := met[name]
		if theirs.Members == nil {
			continue
		}
		if !sameMembers(theirs.Members, formed.Members) || theirs.MembersAt > snapshot.FirstIndex {
			return errNotYet // somebody lost its disk, and will be told; or the peer is doubted
		}
		if !mayCopy(&mine, met, theirs.ClusterID) {
			return errNotYet // that peer will forget it
		}
		if formed.ClusterID != 0 && formed.ClusterID != theirs.ClusterID {
			return errNotYet // both will forget theirs; a copy would keep one alive
		}
		formed.ClusterID = theirs.ClusterID
	}
	if formed.ClusterID == 0 {
		if mine.Name != a.hello.Initial[0] {
			return errNotYet
		}
		formed.ClusterID = RandomID()
	}
	formed.Started = len(met) == 0
	return a.save(formed, a.storage.Bootstrap)
}

// Join makes this member one of a running cluster, which has given it a place.
func (a *Bootstrap) Join(mine storage.Identity, theirs *Hello) error {
	if theirs.MembersAt <= snapshot.FirstIndex { // a cluster that it has forgotten: there is no snapshot yet that it could begin with
		mine.ClusterID, mine.Members, mine.Started = theirs.ClusterID, theirs.Members, true
		return a.save(mine, a.storage.Bootstrap)
	}
	joined := mine
	joined.ClusterID, joined.Members = theirs.ClusterID, map[string]storage.MemberID{}
	for name, m := range theirs.Members {
		if m.NodeID != 0 {
			joined.Members[name] = m
		}
	}
	joined.Joined, joined.JoinedAt, joined.Started, joined.Configured = true, theirs.MembersAt, true, a.hello.Initial
	a.mu.Lock()
	a.mu.told = theirs.Addresses
	a.mu.Unlock()
	return a.save(joined, a.storage.Join)
}

// conclude starts this member when all have the cluster, or one is started.
func (a *Bootstrap) conclude(mine storage.Identity, met map[string]Hello, missing bool) error {
	all := !missing
	for _, theirs := range met {
		if theirs.Started {
			all = true
			break
		}
		all = all && theirs.Members != nil
	}
	if !all && !a.isServed() {
		return errNotYet
	}
	mine.Started = true
	return a.save(mine, a.storage.SaveIdentity)
}

func (a *Bootstrap) save(id storage.Identity, save func(storage.Identity) error) error {
	if id.Started {
		id.Forgotten = nil // it stays in this cluster for good
	}
	if err := save(id); err != nil {
		return fmt.Errorf("record the members: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.identity = id
	return nil
}

// possibleIDs reports whether each member has an id of its own that raft can use.
func possibleIDs(members map[string]storage.MemberID) bool {
	seen := map[uint64]bool{}
	for _, m := range members {
		if !membership.ValidNode(m.NodeID) || seen[m.NodeID] {
			return false
		}
		seen[m.NodeID] = true
	}
	return true
}

func sameMembers(a, b map[string]storage.MemberID) bool {
	if len(a) != len(b) {
		return false
	}
	for name, m := range a {
		if b[name] != m {
			return false
		}
	}
	return true
}
