package peers

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// raft panics on a configuration that it could not have made.
func TestSnapshotWithAnImpossibleConfigurationIsRefused(t *testing.T) {
	for name, confOf := range map[string]func(self uint64) snapshot.Conf{
		"a voter that is a learner": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{7, self}, Learners: []uint64{self}}
		},
		"next learners without a change": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{self}, Next: []uint64{7}}
		},
		"leaving no change": func(self uint64) snapshot.Conf { return snapshot.Conf{Voters: []uint64{self}, AutoLeave: true} },
		"a reserved id": func(self uint64) snapshot.Conf {
			return snapshot.Conf{Voters: []uint64{self}, Learners: []uint64{raft.LocalAppendThread}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBesieged(t)
			id := b.node.bootstrap.Identity()
			header := snapshot.Header{
				Format: command.NewestFormat, Cluster: id.ClusterID, Index: 77, Term: 5,
				Conf: confOf(id.NodeID()), Members: *b.node.peers.directory.Load().roster,
			}
			var file bytes.Buffer
			if err := NewTable().View().WriteSnapshot(&file, header); err != nil {
				t.Fatal(err)
			}
			offer, err := (&frame.Offer{Size: uint64(file.Len()), Message: &raftpb.Message{
				Type: raftpb.MsgSnap.Enum(), From: new(b.id), To: new(id.NodeID()), Term: new(header.Term),
				Snapshot: &raftpb.Snapshot{Metadata: header.Meta()},
			}}).Encode()
			if err != nil {
				t.Fatal(err)
			}
			b.node.peers.Accept(&recited{frames: b.says(bootstrap.SendsSnapshot, offer, file.Bytes())})
			if st, err := loop.LookInOrder(b.node.loop, (*replica.Replica).Status); err != nil || st.Commit >= header.Index {
				t.Fatalf("the snapshot was taken: %v %.200s", err, b.node.log.panics())
			}
			b.requireService(t)
		})
	}
}
