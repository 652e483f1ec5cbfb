package logstate

import (
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// ErrNeverServed is the error of Read for a storage without a log.
var ErrNeverServed = errors.New("this member has never served, and stores no locks: use another member's directory")

// State is all that is known of the old cluster.
type State struct {
	Header snapshot.Header // as of the last entry
	Table  fsm.Machine

	term uint64 // the highest that was seen
	// Traces are those of the entries since the snapshot.
	Traces Traces
}

// Read applies a member's whole log. That includes entries which it does not know to be
// committed: their callers may have been answered. If they were not, a grant runs out
// unused, or a holder is told that it has lost its lock.
func Read(disk storage.Storage) (*State, *storage.Identity, error) {
	found, err := disk.Load()
	if err != nil {
		return nil, nil, err
	}
	if id := found.Identity; id != nil && !id.Started && found.Hard.GetTerm() > 1 { // it has taken Started back
		return nil, nil, errors.New("this member was stopped because it formed a second cluster: use another member's directory; " +
			"if it contacted another cluster by mistake, correct the addresses and restart it first")
	}
	if found.Identity == nil || !found.Identity.Started || found.Snapshot.GetIndex() == 0 {
		return nil, nil, ErrNeverServed
	}
	s, err := firstState(disk, &found)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range found.Entries {
		if err := s.apply(e); err != nil {
			return nil, nil, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
	}
	s.term = max(s.Header.Term, found.Hard.GetTerm())
	return s, found.Identity, nil
}

// firstState is the state that a log begins after.
func firstState(disk storage.Storage, found *storage.Recovered) (*State, error) {
	id := found.Identity
	if index := found.Snapshot.GetIndex(); index > snapshot.FirstIndex {
		loaded, err := fsm.Load(disk, index, raftlock.NewStateMachine())
		if err == nil {
			err = loaded.Fits(id.ClusterID)
		}
		if err != nil {
			return nil, fmt.Errorf("snapshot %d: %w", index, err)
		}
		return &State{Header: *loaded.Header, Table: loaded.Table}, nil
	}
	s := Empty(id.ClusterID)
	s.Header.Conf = snapshot.ConfOf(found.Snapshot.GetConfState())
	for _, name := range membership.Names(id.Members) {
		m := id.Members[name]
		s.Header.Members.Members = append(s.Header.Members.Members, membership.Member{
			Name: name, Since: snapshot.FirstIndex, Node: m.NodeID, Incarnation: m.Incarnation, Voter: true,
		})
	}
	return s, nil
}

// ReadSnapshot reads a backup.
func ReadSnapshot(r io.Reader) (_ *State, err error) {
	loaded := fsm.Loaded{Table: raftlock.NewStateMachine()}
	if loaded.Header, err = loaded.Table.Restore(r); err == nil {
		err = loaded.Fits(loaded.Header.Cluster)
	}
	if err != nil {
		return nil, err
	}
	return &State{Header: *loaded.Header, Table: loaded.Table, term: loaded.Header.Term}, nil
}

// Empty is a cluster without locks and members.
func Empty(cluster uint64) *State {
	return &State{Table: raftlock.NewStateMachine(), term: 1, Header: snapshot.Header{
		Format: command.OldestFormat, Cluster: cluster, Index: snapshot.FirstIndex, Term: 1,
		Members: membership.Roster{Index: snapshot.FirstIndex},
	}}
}

func (s *State) apply(e *raftpb.Entry) error {
	s.Header.Index, s.Header.Term = e.GetIndex(), e.GetTerm()
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		change, _, err := membership.ChangeIn(e)
		if err != nil {
			return err
		}
		if next, err := s.Header.Members.Apply(&change, e.GetIndex()); err == nil { // members ignore one that does not fit
			s.Header.Members = *next
		}
		return nil
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("%w: entry of type %v", raftlock.ErrUnknownFormat, e.GetType())
	case len(e.GetData()) == 0:
		return nil
	}
	var entry command.Entry
	if err := command.DecodeEntryInto(e.GetData(), &entry); err != nil {
		return err
	}
	s.Table.ApplyEach(&entry, nil)
	s.Header.Format = max(s.Header.Format, entry.Format)
	s.Traces.add(&entry)
	return nil
}
