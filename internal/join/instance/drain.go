package instance

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/join/contacts"
)

// When all instances stop together, the votes go to one of them. Its host may finish its work before the others do.

// drain is the time in which the host of a closing instance may still need locks.
type drain struct {
	// until bounds it after Leave alone. That may only mean that the instance wants no vote, and runs for long.
	until time.Time
	// hasBegun: Drain has said that the host is shutting down. hasEnded: AwaitDrains was called.
	hasBegun, hasEnded bool
}

func (d drain) goesOn() bool { return !d.hasEnded && (d.hasBegun || time.Now().Before(d.until)) }

// Drain is Leave for a host that is shutting down. The last voter then waits for it, also beyond LeaveTimeout.
func (in *Instance) Drain() {
	in.update(func(k *knowledge) { k.drain.hasBegun = true })
	in.Leave()
}

// AwaitDrains says that the host needs no more locks. If this is the last voter, it then serves until the
// drains of the other instances have ended, too. Call Leave first.
func (in *Instance) AwaitDrains() {
	in.update(func(k *knowledge) { k.drain.hasEnded = true })
	k := in.currentState()
	if in.hasLeader(&k) && k.view.LeaderName != k.Name && k.view.LeaderCloses {
		ctx, cancel := context.WithTimeout(in.life.Ctx, in.stretch(in.interval))
		defer cancel()
		in.ask(ctx, k.view.Leader) // or it would wait until the last report is too old
	}
	if in.servesDrains() {
		in.log.Info("serving as the last voter until the other instances have finished their work")
	}
	for in.servesDrains() && in.life.Ctx.Err() == nil {
		_ = in.life.Pause(in.life.Ctx, in.interval/2) // its error is the loop's condition
	}
}

func (in *Instance) servesDrains() bool {
	k := in.currentState()
	isLastVoter := k.seat != nil && k.view.Voters() == 1 && in.report(&k).Voter
	return isLastVoter && slices.ContainsFunc(in.contacts(), func(c contacts.Contact) bool { return c.Drains })
}
