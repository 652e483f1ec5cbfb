package replica

import (
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// A newcomer chooses its id in raft. With the id of one of raft's threads, the leader would take
// its heartbeats for writes to the disk. With a member's, it would propose the change again and again.
func TestNewcomerWithAnImpossibleIDIsRefused(t *testing.T) {
	for name, id := range map[string]uint64{"the disk's": raft.LocalAppendThread, "the table's": raft.LocalApplyThread, "a member's": 2} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			leader := l.leader()
			for _, c := range []membership.Change{{Kind: membership.Add, Name: "n4", Address: "there"}, {Kind: membership.Bind, Name: "n4", Node: id}} {
				ask := frame.Forward{Kind: frame.Change, ID: 1, Change: &membership.Request{Change: c}}
				leader.calls = append(leader.calls, testForward{leader.id%3 + 1, ask})
				l.pass(testElection)
			}
			if hard, _, _ := leader.log.InitialState(); hard.GetVote() != leader.id {
				t.Errorf("the leader's disk has lost its vote: %v", hard)
			}
			if m := leader.r.roster.Find("n4"); m.Node != 0 {
				t.Errorf("n4 was admitted with the id %x", m.Node)
			}
		})
	}
}
