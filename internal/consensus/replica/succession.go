package replica

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/pb"
)

// succession is what a member knows of why the leader has changed. It is only for people.
type succession struct {
	leader   string // the last one that was known
	term     uint64 // of that leader
	handOver uint64 // the last term that a hand-over has begun
	refused  bool   // nobody listened at that leader's address
}

// noteLeader records the present leader, unless this member merely hears of one that it had not met or had lost touch with.
func (r *Replica) noteLeader() {
	last, name := r.succession, cmp.Or(r.NameOf(r.lead), "a new member")
	r.succession = succession{leader: name, term: r.term}
	if last.term == r.term || last.leader == "" && !r.leads() {
		return
	}
	var why string
	switch {
	case last.leader == "":
		why = "it had started, and found no leader"
	case last.handOver == r.term:
		why = last.leader + " handed over the leadership"
	case last.refused:
		why = last.leader + " had stopped, and refused connections"
	case last.leader == name:
		why = "it was elected again after it had lost the quorum"
	default:
		why = last.leader + " had fallen silent, or lost the quorum"
	}
	r.cfg.Recorder.Remember(&pb.Event{
		Kind: pb.Event_LEADER_CHANGE, Time: timestamppb.New(r.now), Reason: fmt.Sprintf("%s became the leader in term %d: %s", name, r.term, why),
	})
}
