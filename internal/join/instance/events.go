package instance

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/join/arbitration"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// publishEvents adds to the history what only a leading instance knows.
func (in *Instance) publishEvents(k *knowledge) {
	p := in.pilot
	if in.isRegrouping(k) {
		p.attendance.Excuse()
	}
	for _, lost := range p.attendance.Update(time.Now(), in.contacts(), in.reportTimeout()) {
		what, at := " has gone silent without a shutdown: it has died, or is frozen or cut off", cmp.Or(k.transitions.heard[lost.Name], time.Now())
		if lost.Restarted {
			what, at = " has died, and was started again", time.Now()
		}
		name := input.Printable(lost.Name, input.MaxID)
		k.seat.locks.Publish(&pb.Event{Kind: pb.Event_INSTANCE_LOST, Time: timestamppb.New(at), Instance: name, Reason: name + what})
	}
	// Each leader publishes the last takeover, because it may have joined after it.
	if r := k.arbiter.Known(); r != nil && r.Generation == k.Generation && r.Generation != p.toldGeneration {
		p.toldGeneration = r.Generation
		if t := r.Began; t.Reason != mandate.Bootstrap && !t.At.IsZero() {
			k.seat.locks.Publish(&pb.Event{Kind: pb.Event_TAKEOVER, Time: timestamppb.New(t.At), Reason: describeTakeover(t)})
		}
	}
}

// isRegrouping reports whether running instances may still look for the leader after a takeover. They find it in
// the arbiter's record, and each reconnects to a database that has crashed in its own time.
func (in *Instance) isRegrouping(k *knowledge) bool {
	r := k.arbiter.Known()
	return r != nil && time.Since(r.Began.At) < statustext.PlannedFor && in.keeper.HasFailedLately(k.self())
}

// inheritHistory may be called for a nil seat, and again and again.
func (s *seat) inheritHistory() {
	if s.serves() {
		s.locks.InheritHistory()
	}
}

func describeTakeover(t mandate.Takeover) string {
	why := arbitration.TakeoverCause(t.Reason)
	text := fmt.Sprintf("%s took the cluster over (%s), because %s", input.Printable(t.Instance, 100), input.Printable(string(t.Reason), 20), why)
	if t.Lost() != "" {
		text += "; it may have lost " + t.Lost()
	}
	return text
}

// expiriesIn returns events for the first grants of a table. A takeover that drops them writes no entry about that.
func expiriesIn(table fsm.View) (events []*pb.Event) {
	const limit = 100 // half of the expiries that a history keeps
	isLease := func(id string) bool { return id != fsm.PauseLock && !strings.HasSuffix(id, input.DoneSuffix) }
	for _, l := range table.List(&fsm.Query{Filter: fsm.Filter{OnlyHeld: true, Visible: isLease}, Limit: limit, Uncounted: true}).Locks {
		events = append(events, &pb.Event{
			Kind: pb.Event_EXPIRY, LockId: l.ID, Holder: l.Owner, Token: l.Version, Caller: input.Printable(fsm.CallerOf(l.Metadata), observe.MaxCaller),
			Cause: pb.Event_LOST_QUORUM, Reason: "the cluster had lost its quorum, and the lock expired before the takeover",
		})
	}
	return events
}
