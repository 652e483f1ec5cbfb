package logstate

import (
	"bytes"
	"fmt"
	"math"

	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// maxGrants bounds the time and the memory that a stop spends on its grants.
const maxGrants = 100_000

// SnapshotOfGrants returns a snapshot with only the grants that the only voter's final table holds, or nil if there
// are none. ReadSnapshot reads it for Options.Grants.
func SnapshotOfGrants(final *replica.Work, node uint64) ([]byte, error) {
	held, isComplete := final.Table.Grants(replica.IsRecord, maxGrants)
	if !isComplete {
		return nil, fmt.Errorf("there are more than %d", maxGrants)
	}
	if held.HeldCount() == 0 {
		return nil, nil
	}
	var data bytes.Buffer
	header := snapshot.Header{Format: command.NewestFormat, Index: final.Index, Term: final.Term, Conf: snapshot.Conf{Voters: []uint64{node}}}
	err := held.View().WriteSnapshot(&data, header)
	return data.Bytes(), err
}

// Grants returns a state with only the grants of this one, for Options.Grants.
func (s *State) Grants() *State {
	held, _ := s.Table.View().Grants(replica.IsRecord, math.MaxInt)
	return &State{Header: s.Header, Table: held}
}

// restoreGrants gives the first state of a cluster the grants with which its predecessor has stopped.
func (s *State) restoreGrants(o *Options) {
	if o.Grants != nil {
		s.Table = s.Table.WithGrants(o.Grants.Table, command.Span(o.Elapsed))
		s.Header.Format = max(s.Header.Format, o.Grants.Header.Format)
	}
}
