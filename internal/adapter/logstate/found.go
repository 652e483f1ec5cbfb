package logstate

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// Founder is the only voter of a new cluster.
type Founder struct {
	Name, Address, ClusterName string
	Cluster                    uint64
}

// Found writes the first state of a cluster without locks to an empty storage. o.Pause is required.
// No earlier roster has this cluster's ID, so the log can begin at a small index.
func Found(ctx context.Context, disk storage.Storage, f Founder, o Options) error {
	if o.Now.UnixMicro() > maxToken {
		return errors.New("the clock is absurd: set it right")
	}
	const index = snapshot.FirstIndex + 1
	s, node := Empty(f.Cluster), bootstrap.RandomID()
	floor, _ := tokenFloor(o.Now.UnixMicro(), 0, o.TokenAbove)
	s.Table = s.Table.Recovered(floor)
	s.Header = snapshot.Header{
		Format: fsm.PauseFormat, Cluster: f.Cluster, Index: index, Term: 2, Conf: snapshot.Conf{Voters: []uint64{node}},
		Members: membership.Roster{Index: index, Members: []membership.Member{
			{Name: f.Name, Since: index, Node: node, Incarnation: node, Voter: true, Address: f.Address},
		}},
	}
	if *o.Pause > 0 {
		s.pause(*o.Pause, o.Now)
	}
	return s.WriteFirst(ctx, disk, storage.Identity{Name: f.Name, ClusterName: f.ClusterName}, nil)
}

// WriteFirst makes an empty storage that of the state's only voter. id has only the two names.
func (s *State) WriteFirst(ctx context.Context, disk storage.Storage, id storage.Identity, configured []string) error {
	if _, err := disk.Load(); err != nil {
		return err
	}
	own := s.Header.Members.Find(id.Name)
	id.Incarnation = own.Incarnation
	if err := disk.SaveIdentity(id); err != nil {
		return err
	}
	id.ClusterID, id.Members = s.Header.Cluster, map[string]storage.MemberID{id.Name: {NodeID: own.Node, Incarnation: own.Incarnation}}
	id.Started, id.Joined, id.JoinedAt, id.Configured = true, true, s.Header.Index, configured
	if err := disk.Join(id); err != nil {
		return err
	}
	return s.Install(ctx, disk)
}
