package instance

import (
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// An instance that reaches the leader may still be out of its reach, as a laptop behind NAT is. It can take locks,
// but cannot vote. So the leader dials each instance before it offers a seat, and tells it what came of that.

// freeInstances returns those without a seat. What is known of the others is forgotten, so one that loses its seat is dialled anew.
func (in *Instance) freeInstances(state *autopilot.State) (free []*census.Report) {
	ids := map[uint64]bool{}
	for i := range state.Instances {
		r := &state.Instances[i]
		isSeated := slices.ContainsFunc(state.Seats, func(s autopilot.Seat) bool { return s.Name == r.Name })
		if !isSeated {
			free, ids[r.ID] = append(free, r), true
		}
	}
	in.dialbacks.Keep(ids)
	return free
}

// blockUndialable takes the instances that do not answer out of the leader's choice.
func (in *Instance) blockUndialable(free []*census.Report) {
	for _, r := range free {
		r.Blocked = r.Blocked || in.dialbacks.Of(r).Fails(in.stretch(2*in.interval))
	}
}

// dialBack dials at most one instance in a turn, first of all the one that is to get a seat. It reports whether the step may begin.
func (in *Instance) dialBack(free []*census.Report, step autopilot.Step) (mayBegin bool) {
	isChosen := func(r *census.Report) bool {
		return step.Action == autopilot.Add && r.Name == step.Name && r.Address == step.Address
	}
	if i := slices.IndexFunc(free, isChosen); i >= 0 && !in.dialbacks.Of(free[i]).Answered {
		in.beginDialback(*free[i])
		return false
	}
	for _, r := range free {
		if !r.Closing && in.beginDialback(*r) {
			break
		}
	}
	return true
}

func (in *Instance) beginDialback(r census.Report) (begun bool) {
	if !in.dialbacks.Begin(&r) {
		return false
	}
	in.life.Go("dial an instance", func() {
		answer := in.ask(in.life.Ctx, r.Address)
		in.dialbacks.End(&r, answer.Err == nil && answer.Report.ID == r.ID) // another instance may have that address
		if k := in.currentState(); k.view.Next.Action != autopilot.None {
			in.hurry()
		}
	})
	return true
}

// tellDialback completes the view for one instance.
func (in *Instance) tellDialback(v *protocol.View, asker *census.Report) {
	d := in.dialbacks.Of(asker)
	v.Dialled, v.Undialable = d.Answered, d.IsUndialable()
}

// hearDialback keeps an earlier leader's finding until this one has its own. in.mu is held.
func (k *knowledge) hearDialback(v *protocol.View) {
	place, _ := v.Seat(k.Name)
	wasReached := v.Dialled || place.Voter
	k.undialable = v.Undialable || k.undialable && !wasReached
}

// dialbackProblem says why an instance gets no vote, or is "".
func (k *knowledge) dialbackProblem() string {
	if !k.undialable {
		return ""
	}
	return fmt.Sprintf("the leader %s cannot reach this instance at %s, so it cannot vote: allow TCP to that port between the instances, "+
		"or set AdvertisePeer (RAFTLOCK_ADVERTISE_PEER) to an address that the others reach", k.view.LeaderName, k.Address)
}
