package instance

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/shutdown"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/contacts"
)

// When all instances stop together, the votes go to one of them. Its host may finish its work before the others do.

// drain is the time in which the host of a closing instance may still need locks.
type drain struct {
	// until bounds it after Leave alone. That may only mean that the instance wants no vote, and runs for long.
	until time.Time
	// hasBegun: Drain has said that the host is shutting down.
	hasBegun bool
	// staysAsLastVoter: Leave has returned without a successor. One may still come while any host drains.
	staysAsLastVoter bool
	// closesAlone: the last voter is about to end, so it must add no member.
	closesAlone bool
}

// drains reports whether the host is closing, and may still need locks.
func (in *Instance) drains(k *knowledge) bool {
	isAnnounced := k.drain.hasBegun || time.Now().Before(k.drain.until)
	return isAnnounced && !in.routing.holds.Releases().HasReached(shutdown.Released)
}

// Drain is Leave for a host that is shutting down. The last voter then waits for it, also beyond LeaveTimeout.
func (in *Instance) Drain() {
	in.update(func(k *knowledge) { k.drain.hasBegun = true })
	in.Leave()
}

// AwaitDrains takes the host's client to the phase shutdown.Released. If this is the last voter, it then serves until
// the drains of the other instances have ended, too, and completes a handover that has begun since Leave.
// Call Leave first.
func (in *Instance) AwaitDrains() {
	in.routing.holds.Releases().Await(in.done)
	k := in.currentState()
	if in.hasLeader(&k) && k.view.LeaderName != k.Name {
		ctx, cancel := context.WithTimeout(in.life.Ctx, in.stretch(in.interval))
		defer cancel()
		in.ask(ctx, k.view.Leader) // if that closes, too, it would otherwise wait until the last report is too old
	}
	if in.servesDrains() {
		in.log.Info("serving as the last voter until the other instances have finished their work")
	}
	in.awaitHandover()
}

// awaitHandover returns when this instance has no vote, may close as the only voter, or waits in vain.
func (in *Instance) awaitHandover() {
	waitsUntil, overtimeEnds := time.Now().Add(in.cfg.LeaveTimeout), time.Now().Add(in.cfg.ArbiterGrace)
	if !in.currentState().drain.staysAsLastVoter {
		waitsUntil = time.Time{} // Leave has used that time
	}
	for in.life.Ctx.Err() == nil {
		if in.isLastVoter() {
			in.stayAsLastVoter()
		}
		switch now := time.Now(); {
		case in.servesDrains():
			waitsUntil, overtimeEnds = now.Add(in.cfg.LeaveTimeout), now.Add(in.cfg.ArbiterGrace)
		case !in.hasSeat(), in.currentState().drain.staysAsLastVoter && in.closeAlone():
			return
		case in.isHandingQuorumOver() && now.Before(overtimeEnds):
			waitsUntil = later(waitsUntil, now.Add(in.reportTimeout())) // that bridges an election between two steps
		case !in.cfg.Ephemeral:
			return
		case now.After(waitsUntil):
			in.leaveDone.Do(in.logKeptSeat)
			return
		}
		_ = in.life.Pause(in.life.Ctx, in.interval/2) // its error is the loop's condition
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// stayAsLastVoter does nothing on a persistent disk, whose vote returns with the next start.
func (in *Instance) stayAsLastVoter() {
	in.update(func(k *knowledge) { k.drain.staysAsLastVoter = in.cfg.Ephemeral })
}

// closeAlone reports whether the last voter may end now. If so, it begins no more handover, because that
// would leave a newcomer with a vote, but without a quorum.
func (in *Instance) closeAlone() (closes bool) {
	if time.Since(in.leftAt) < in.cfg.LeaveTimeout && !in.mayCloseAlone() {
		return false
	}
	in.update(func(k *knowledge) {
		addsMember := in.hasLeader(k) && k.view.Next.Action == autopilot.Add
		closes = len(k.view.Seats) == 1 && !addsMember
		k.drain.closesAlone = closes
	})
	return closes
}

func (in *Instance) servesDrains() bool {
	return in.isLastVoter() && slices.ContainsFunc(in.contacts(), func(c contacts.Contact) bool { return c.Drains })
}

func (in *Instance) isLastVoter() bool {
	k := in.currentState()
	return k.seat != nil && k.view.Voters() == 1 && in.report(&k).Voter
}
