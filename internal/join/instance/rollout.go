package instance

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/contacts"
)

// A deployment stops the next instance as soon as a new one passes its probe. So the first probe
// passes only while no dead voter is counted.

// holdsRolloutBack returns the voters for which a ready instance must still fail its probes.
// After one probe has passed, all do. A voter that is back on its disk waits for nobody: it may be
// needed for the majority, and the deployment may start the others only after it.
func (in *Instance) holdsRolloutBack(k *knowledge) (awaited []string) {
	if k.newUntil.IsZero() || !in.hasLeader(k) {
		return nil
	}
	awaited = slices.Clone(k.view.Missing)
	for _, s := range in.unheardVoters(k) {
		awaited = append(awaited, s.Name)
	}
	returned := k.seat != nil && k.seat.resumed && in.report(k).Voter
	overdue := time.Since(k.newUntil) > 3*in.stretch(0) // a replacement takes two election timeouts and the grace
	if len(awaited) == 0 || returned || overdue && !k.view.Next.IsUnderWay() {
		in.update(func(k *knowledge) { k.newUntil = time.Time{} })
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(awaited)))
}

// unheardVoters returns the voters that have not answered an instance that has just started.
// The leader may not yet miss one that has died a moment before.
func (in *Instance) unheardVoters(k *knowledge) []autopilot.Seat {
	if time.Since(in.started) >= in.reportTimeout() {
		return nil
	}
	heard := in.contacts()
	return slices.DeleteFunc(slices.Clone(k.view.Seats), func(s autopilot.Seat) bool {
		return !s.Voter || s.Name == k.Name || slices.ContainsFunc(heard, func(c contacts.Contact) bool { return c.Name == s.Name })
	})
}

// noteReady closes ready if the cluster serves this instance. It gives the voters a moment to
// answer, so that the first probe after that passes in a healthy cluster. An instance that still
// looks for an original is not ready: a copy that starts now would have the same claim to its seat.
func (in *Instance) noteReady(k *knowledge) {
	if chans.IsClosed(in.ready) || !chans.IsClosed(in.unique) {
		return
	}
	returned := k.seat.serves() && k.seat.resumed
	listens := time.Since(in.started) < in.interval && len(in.unheardVoters(k)) > 0
	// A rollout stops a voter as soon as this instance is ready. So the leader must know by then that it can take the seat.
	isAboutToQualify := k.view.Blocked && !k.closing && k.arbiter.Failure() == nil
	clusterIsReady := in.hasLeader(k) && !holdsBack(&k.view, in.report(k)) && !isAboutToQualify
	if returned || clusterIsReady && !listens {
		in.update(func(k *knowledge) { k.newUntil = time.Now().Add(2 * in.cfg.Grace) })
		close(in.ready)
	}
}
