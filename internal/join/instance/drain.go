package instance

import (
	"context"
	"slices"

	"github.com/raftlock/raftlock/internal/join/contacts"
)

// When all instances stop together, the votes go to one of them. Its host may finish its work before the others do.

// AwaitDrains says that the host needs no more locks. If this is the last voter, it then serves until the hosts of
// the other closing instances have said so, too. Unless it is patient, that ends with LeaveTimeout. Call Leave first.
func (in *Instance) AwaitDrains(patient bool) {
	in.update(func(k *knowledge) { k.drains = false })
	k := in.currentState()
	if in.hasLeader(&k) && k.view.LeaderName != k.Name && k.view.LeaderCloses {
		ctx, cancel := context.WithTimeout(in.life.Ctx, in.stretch(in.interval))
		defer cancel()
		in.ask(ctx, k.view.Leader) // or it would wait until the last report is too old
	}
	ctx := in.life.Ctx
	if !patient {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, in.leftAt.Add(in.cfg.LeaveTimeout))
		defer cancel()
	}
	if in.servesDrains() {
		in.log.Info("serving as the last voter until the other instances have finished their work")
	}
	for in.servesDrains() && ctx.Err() == nil {
		_ = in.life.Pause(ctx, in.interval/2) // its error is the loop's condition
	}
}

func (in *Instance) servesDrains() bool {
	k := in.currentState()
	isLastVoter := k.seat != nil && k.view.Voters() == 1 && in.report(&k).Voter
	return isLastVoter && slices.ContainsFunc(in.contacts(), func(c contacts.Contact) bool { return c.Drains })
}
