package replica

import (
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
)

// A release protects nobody: if it is lost, its lock only stays held for longer. So the caller of an early
// release may go on as soon as the leader has ordered it, and the release can share the next caller's entry.
// These rules make the lock look free from then on:
//
//   - Later commands follow the release, because releases come first in an entry.
//   - Later reads wait until it is applied: see mayStartReads and readIndex.
//   - A hand-over begins with an entry, which takes the release with it.
//
// The call stays open until its entry is applied. If this leader is lost before that, its caller repeats it.

const (
	// maxReleaseDelay is how long an ordered release waits for another entry. The manual promises 10 ms,
	// and a timer can be late.
	maxReleaseDelay = 8 * time.Millisecond
	// maxOrderingLoad is how many calls may be under way while releases are ordered. With more, entries
	// are well shared anyway. It also bounds the search of isOnlyCallFor.
	maxOrderingLoad = 64
)

// orderReleases tells the callers of early releases that they may go on. It runs when all calls of the turn
// have come, so no later call is sorted before these.
func (r *Replica) orderReleases() {
	p := &r.proposals
	if len(p.first) == 0 || !r.ordersReleases() {
		return
	}
	for _, c := range p.first {
		if !c.Early || c.ordered || c.IsCancelled() || !r.freesItsLock(c) {
			continue
		}
		c.ordered, p.hasOrdered = true, true
		c.tellQueued()
		if c.from != 0 {
			r.tell(c.from, frame.Forward{Kind: frame.Queued, ID: c.id})
		}
	}
}

// ordersReleases reports whether this member may order releases now.
func (r *Replica) ordersReleases() bool {
	isOnlyVoter := len(r.conf.GetVoters()) == 1 // its commit needs no message, and its process may be a short command
	readsWait := len(r.reads.queue) > 0         // a stream of releases must not keep them waiting
	isLoaded := r.intake.pending() > min(maxOrderingLoad, r.proposals.batchCommands()/2)
	return r.takesBatch() && !isOnlyVoter && !readsWait && !isLoaded
}

// freesItsLock reports whether a release is sure to succeed, and to promote nobody. Its caller is told so.
func (r *Replica) freesItsLock(c *Call) bool {
	if strings.HasSuffix(c.Cmd.Lock, input.DoneSuffix) { // the removal of a record also waits for the arbiter
		return false
	}
	grant, _ := r.table.Grant(c.Cmd.Lock, c.Cmd.Version)
	isHeld := grant.Version == c.Cmd.Version && grant.Owner == c.Cmd.Client && grant.End > r.clock.now()
	return isHeld && grant.Waiters == 0 && r.proposals.isOnlyCallFor(c)
}

// isOnlyCallFor reports whether no other command about the lock of a release can be applied before it.
func (p *proposals) isOnlyCallFor(release *Call) bool {
	lock := release.Cmd.Lock
	isProposed := slices.ContainsFunc(p.flight, func(b *batch) bool {
		return slices.ContainsFunc(b.entry.Commands, func(c command.Command) bool { return c.Lock == lock })
	})
	return !isProposed && !slices.ContainsFunc(p.first, func(c *Call) bool { return c != release && c.Cmd.Lock == lock })
}

// releaseDelay is how long the calls that wait can do without an entry. It is 0 unless all are ordered
// releases, and nobody reads the table. A watch hears of a release that much later: the leader does not know
// what its followers watch, so it would have to hurry for all locks.
func (r *Replica) releaseDelay() time.Duration {
	p := &r.proposals
	if !p.hasOrdered || p.waiting() > len(p.first) || len(r.reads.queue) > 0 {
		return 0
	}
	delay := maxReleaseDelay
	for _, c := range p.first {
		if !c.ordered {
			return 0
		}
		delay = min(delay, maxReleaseDelay-r.now.Sub(c.arrived))
	}
	return max(delay, 0)
}

// readIndex is what a read must see applied, if raft has confirmed it at that commit index.
func (r *Replica) readIndex(commit uint64) uint64 { return max(commit, r.proposals.orderedUpTo) }

// HasOrdered reports whether this leader has ordered a release that its table does not show yet.
func (r *Replica) HasOrdered() bool {
	return r.proposals.hasOrdered || slices.ContainsFunc(r.proposals.flight, func(b *batch) bool { return b.hasOrdered })
}

// holdsOrdered reports whether an ordered release of a lock waits for its entry.
func (p *proposals) holdsOrdered(lock string) bool {
	frees := func(c *Call) bool { return c.ordered && c.Cmd.Lock == lock }
	return p.hasOrdered && slices.ContainsFunc(p.first, frees)
}
