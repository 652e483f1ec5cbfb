package replica

import (
	"fmt"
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

func TestPlanOfARemoval(t *testing.T) {
	members := &membership.Roster{}
	for node := uint64(1); node <= 3; node++ {
		members.Members = append(members.Members, membership.Member{Name: fmt.Sprint("n", node), Since: 1, Node: node, Voter: true})
	}
	onlyN2 := newLinks(10)
	onlyN2.raft[2], onlyN2.heard[2] = link{out: true, in: 1}, 0
	for what, c := range map[string]struct {
		name  string
		isNew bool
		want  action
	}{
		"a member that is down":          {"n3", false, doPropose},
		"one that the majority needs":    {"n2", false, doRefuse},
		"the same, at a new leader":      {"n2", true, doWait},
		"the leader, without a majority": {"n1", false, doRefuse},
		"one that is gone":               {"n4", false, doNothing},
	} {
		p := planner{roster: members, self: 1, links: &onlyN2, isNew: c.isNew}
		got := p.next(&membership.Request{Change: membership.Change{Kind: membership.Remove, Name: c.name, Since: 1}})
		if got.action != c.want || got.action == doPropose && got.change.Kind != membership.Demote {
			t.Errorf("%s: %+v, want action %d", what, got, c.want)
		}
	}
}
