package startup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// Config is what a member is configured with, as far as its start depends on it.
// raftlock.Config explains the fields.
type Config struct {
	Name           string
	ClusterName    string
	InitialCluster map[string]string
	ClientAddress  string
	Storage        storage.Storage

	Clock    clock.Clock
	NewTable func() fsm.Machine // makes an empty lock table
	// JoinOnly: the member never forms a cluster, and InitialCluster need not fit the members.
	JoinOnly bool
}

// Open reads the storage, and gives an empty one an identity. It refuses a storage
// of another member or cluster. CheckNames looks at what a peer may know better.
func Open(cfg *Config) (*Bootstrap, *Recovered, error) {
	found, err := cfg.Storage.Load()
	if err != nil {
		return nil, nil, fmt.Errorf("load storage: %w", err)
	}
	known, err := recall(cfg, found)
	if err != nil {
		return nil, nil, fmt.Errorf("load storage: %w", err)
	}
	id, err := identityFor(cfg, found.Identity, known.now)
	if errors.Is(err, membership.ErrRemoved) {
		id, known.removed = *found.Identity, err
	} else if err != nil {
		return nil, nil, err
	}
	a := New(cfg, id)
	if known.wasSplit() {
		a.doubted = known.now
		a.mu.obstacle = fmt.Sprintf("this member has ended as a second cluster: it serves after %v, unless the other cluster ends it again", splitPause)
		a.SetMembers(known.now) // its hello must show that it is alone
	}
	return a, &known, nil
}

// wasSplit reports whether MarkSplit has taken Started back. A cluster of one is Started at
// once, and no other member leaves its first term before it is Started.
func (r *Recovered) wasSplit() bool {
	id := r.Identity
	if id == nil || id.Started {
		return false
	}
	isClusterOfOne := len(id.Members) == 1
	hasLeftFirstTerm := r.Hard.GetTerm() > 1
	return isClusterOfOne || hasLeftFirstTerm
}

// Recovered is what a storage holds, with what it says of the members.
type Recovered struct {
	storage.Recovered
	State   *fsm.Loaded        // the snapshot's; nil for one that has no file
	Members *membership.Roster // at the snapshot; nil before there is one
	// now is the members as of the last entry that is known to be committed; nil
	// when the log knows of none.
	now *membership.Roster
	// next is the same as of the last entry, which may not be committed.
	next *membership.Roster
	// removed is set if now lacks this member. told is then the members of a peer that knows
	// of a later admission, see Excuses.
	removed error
	told    *membership.Roster
}

// Committed is the members as of the last entry that is known to be committed, or nil.
func (r *Recovered) Committed() *membership.Roster { return r.now }

// Newest is the newest members that the storage knows: by its log, or those that it joined with.
// Those of a peer count if they have undone a removal.
func (r *Recovered) Newest(id storage.Identity) *membership.Roster {
	if r.told != nil {
		return r.told
	}
	if r.now != nil && r.now.Index >= id.JoinedAt {
		return r.now
	}
	return rosterOf(&id)
}

// raiseCommit raises the commit index to what the entries prove to be committed. The
// index is not synced by itself: a power cut may take it and leave the entries.
//
// A change of the members is proposed only when the one before it is applied
// (mayChange, and raft itself). So every log that has a change has a committed one
// before it, whoever leads since. The last change alone is in doubt, and the members
// before and after it have no majorities without a common member. With an older
// commit index, this member would count the votes of members of several changes ago,
// and could be elected beside the real leader.
func raiseCommit(r *storage.Recovered) {
	var last, proven uint64
	for _, e := range r.Entries {
		if e.GetType() == raftpb.EntryConfChangeV2 {
			last, proven = e.GetIndex(), last
		}
	}
	if proven > r.Hard.GetCommit() {
		r.Hard = &raftpb.HardState{Term: new(r.Hard.GetTerm()), Vote: new(r.Hard.GetVote()), Commit: new(proven)}
	}
}

// recall finds out what a storage says of the members.
func recall(cfg *Config, found storage.Recovered) (Recovered, error) {
	raiseCommit(&found)
	r := Recovered{Recovered: found}
	switch index := found.Snapshot.GetIndex(); {
	case found.Snapshot == nil:
		return r, nil
	case index > snapshot.FirstIndex:
		state, err := fsm.Load(cfg.Storage, index, cfg.NewTable())
		if err == nil {
			err = state.Fits(found.Identity.ClusterID)
		}
		if errors.Is(err, codec.ErrMalformed) {
			err = fmt.Errorf("%w: %w", storage.ErrCorrupt, err)
		}
		if err != nil {
			return r, fmt.Errorf("snapshot %d: %w", index, err)
		}
		r.State, r.Members = state, &state.Header.Members
	default:
		r.Members = rosterOf(found.Identity)
	}
	if found.Snapshot.GetIndex() == 0 {
		return r, nil
	}
	r.now, r.next = r.Members, r.Members
	for _, e := range found.Entries {
		if e.GetType() != raftpb.EntryConfChangeV2 {
			continue
		}
		committed := e.GetIndex() <= found.Hard.GetCommit()
		c, _, err := membership.ChangeIn(e)
		if err != nil && committed {
			return r, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		if err != nil {
			break // it may never be applied
		}
		if next, err := r.next.Apply(&c, e.GetIndex()); err == nil {
			r.next = next
		}
		if committed {
			r.now = r.next
		}
	}
	return r, nil
}

// Log returns the log in memory with which a member starts. If the member got its
// cluster after the storage was read, r becomes what the storage holds now.
func (r *Recovered) Log(id storage.Identity) (*raft.MemoryStorage, error) {
	if r.predatesCluster(&id) {
		*r = begin(id)
	}
	if r.Snapshot == nil {
		return nil, fmt.Errorf("load storage: no snapshot: %w", storage.ErrCorrupt)
	}
	log := raft.NewMemoryStorage()
	if err := r.fill(log); err != nil {
		return nil, fmt.Errorf("load log: %w", err)
	}
	return log, nil
}

// predatesCluster reports whether r was read before the member got the cluster that id names.
func (r *Recovered) predatesCluster(id *storage.Identity) bool {
	switch {
	case r.Identity == nil: // the storage was empty
		return true
	case r.Identity.Started: // a started member stays in its cluster for good
		return false
	}
	hadNoCluster := r.Snapshot == nil
	hasJoinedSince := id.Joined // a member is Started from the moment it joins
	hasAnotherCluster := r.Identity.ClusterID != id.ClusterID
	return hadNoCluster || hasJoinedSince || hasAnotherCluster
}

// fill brings a log that is still empty to where the storage is.
func (r *Recovered) fill(log *raft.MemoryStorage) error {
	if r.Snapshot.GetIndex() > 0 { // else the log begins at nothing
		if err := log.ApplySnapshot(&raftpb.Snapshot{Metadata: r.Snapshot}); err != nil {
			return err
		}
	}
	if !raft.IsEmptyHardState(r.Hard) {
		if err := log.SetHardState(r.Hard); err != nil {
			return err
		}
	}
	return log.Append(r.Entries)
}

// begin is what a storage holds after Bootstrap or Join.
func begin(id storage.Identity) Recovered {
	if id.Joined {
		return Recovered{Recovered: storage.Recovered{Snapshot: storage.AfterJoin()}, Members: rosterOf(&id)}
	}
	return Recovered{Recovered: storage.AfterBootstrap(id), Members: rosterOf(&id)}
}

// identityFor returns the identity in a storage, or makes one where it is
// empty, and refuses a storage that is not for this configuration. now is who
// belongs to the cluster as the storage's log knows it, nil if that knows nothing.
func identityFor(cfg *Config, found *storage.Identity, now *membership.Roster) (storage.Identity, error) {
	if found == nil {
		id := storage.Identity{Name: cfg.Name, ClusterName: cfg.ClusterName, Incarnation: RandomID()}
		if err := cfg.Storage.SaveIdentity(id); err != nil {
			return storage.Identity{}, fmt.Errorf("record the members: %w", err)
		}
		return id, nil
	}
	switch id := *found; {
	case id.Name != cfg.Name || id.ClusterName != cfg.ClusterName:
		advice := "; correct the names, or use this member's own directory"
		if id.Members == nil && id.Forgotten == nil { // it may have kept a typo from its first start
			advice = "; this directory has never served: if the configuration is right, empty the directory"
		}
		return storage.Identity{}, fmt.Errorf("%w: the data directory belongs to member %q of cluster %q, but the configuration is for %q of %q%s",
			membership.ErrWrongCluster, id.Name, id.ClusterName, cfg.Name, cfg.ClusterName, advice)
	case now != nil && now.Index >= id.JoinedAt && now.ByNode(id.Members[id.Name].NodeID) == nil:
		return storage.Identity{}, fmt.Errorf("%w, as its own log says: %s", membership.ErrRemoved, membership.RemovedRemedy)
	default:
		return id, nil
	}
}

// isBehind reports whether a peer knows a change of the members that this storage lacks.
// The member was down then, and CheckNames cannot judge its configuration.
func (r *Recovered) isBehind(theirs *Hello) bool {
	return r.now != nil && theirs.MembersAt > r.now.Index && isOfPeer(r.Identity, theirs)
}

// Excuses reports whether a peer's answer shows that the error of CheckNames is outdated. It
// may be called concurrently.
//
// Even a removal can be. An initial member that has forgotten its cluster can be replaced, and
// take its place again with the same id. Its log then has the removal before the admission.
func (a *Bootstrap) Excuses(r *Recovered, theirs *Hello) bool {
	if behind := r.isBehind(theirs); !behind || r.removed == nil {
		return behind
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	r.told = cmp.Or(r.told, a.toldMembers(theirs, r.now))
	return r.told != nil
}

// CheckNames refuses a member that its own log has removed. It also refuses a configuration
// that names neither the members of the first start nor the present ones: one that was away
// during a change has the old list. The last change counts as made and as not made: the
// operator may know that it is committed when this member, after a power cut, does not.
func (r *Recovered) CheckNames(cfg *Config) error {
	if r.now == nil || r.removed != nil || cfg.JoinOnly {
		return r.removed
	}
	names, first := membership.Names(cfg.InitialCluster), firstNames(r.Identity)
	now, next := membership.Names(memberIDs(r.now)), membership.Names(memberIDs(r.next))
	if slices.Equal(names, first) || slices.Equal(names, now) || slices.Equal(names, next) {
		return nil
	}
	return fmt.Errorf("%w: InitialCluster names %s, the member was first started with %s, and the cluster has %s by now, as far as this member knows. "+
		"If the members changed while it was down, start the others first, or start it once with the old list%s",
		membership.ErrWrongCluster, membership.NameList(names), membership.NameList(first), membership.NameList(next), howToGrow(cfg.Name, cfg.InitialCluster, next))
}

// howToGrow says what to do when a configuration names all present members, and new
// ones; otherwise it is empty. A member that is not present itself cannot follow that advice.
func howToGrow(self string, wanted map[string]string, present []string) string {
	var stay []string
	more := membership.Names(wanted)
	for _, name := range present {
		if wanted[name] == "" {
			return ""
		}
		stay = append(stay, name+"="+wanted[name])
		more = slices.DeleteFunc(more, func(one string) bool { return one == name })
	}
	if len(more) == 0 || slices.Contains(more, self) {
		return ""
	}
	return fmt.Sprintf(". If %s was removed, take it out of InitialCluster. To add %s: start this member with InitialCluster %s, run `%s` (Node.AddMember), and start %s. Add one member after the other",
		more[0], more[0], strings.Join(stay, ","), quote.Command("member add", "", more[0], wanted[more[0]]), more[0])
}

// firstNames are the names in InitialCluster at the member's first start.
func firstNames(id *storage.Identity) []string {
	if len(id.Configured) > 0 {
		return id.Configured
	}
	return membership.Names(id.Members)
}
