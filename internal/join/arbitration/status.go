package arbitration

import (
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/metrics"
)

// takeoverNoted is how long the status tells of a takeover that may have lost something.
const takeoverNoted = time.Hour

// unusable is the error of a visit. Its value is the cause.
type unusable string

func (u unusable) Error() string { return "cannot use the arbiter: " + string(u) }

func (a *Keeper) noteOutcome(begun time.Time, err error) {
	if err != nil {
		err = unusable(input.Printable(strings.Join(strings.Fields(err.Error()), " "), 1000)) // a driver's may have several lines
	}
	a.host.Update(func(k *Self) {
		if k.failure == nil {
			k.failingSince = begun
		}
		if k.failure = err; err != nil {
			k.failedAt = time.Now()
		}
	})
}

// arbiterFailure leaves out a single request that has failed.
func (a *Keeper) arbiterFailure(k *Self) error {
	if k.proved && time.Since(k.failingSince) < a.renewalInterval() {
		return nil
	}
	return k.failure
}

// HasFailedLately reports whether the arbiter has failed so recently that a takeover may be the result.
func (a *Keeper) HasFailedLately(k *Self) bool { return time.Since(k.failedAt) < 2*a.grace() }

// FailureCause is why the instance cannot use its arbiter, or "".
func (a *Keeper) FailureCause(k *Self) string {
	cause, _ := errors.AsType[unusable](a.arbiterFailure(k))
	return string(cause)
}

// TakeoverIn is the rest of the instance's countdown to a takeover, or 0. It stays at a second during the takeover.
func (a *Keeper) TakeoverIn(k *Self) time.Duration {
	if k.takeoverAt.IsZero() || a.hasLeader(k) || a.arbiterFailure(k) != nil || !a.AwaitsTakeover() {
		return 0
	}
	return max(time.Until(k.takeoverAt), time.Second)
}

// SuspectsOutage reports whether the instance counts down to a takeover, and longer than any start does.
func (s *State) SuspectsOutage() bool {
	countdown, ok := errors.AsType[*mandate.Countdown](s.obstacle)
	return ok && countdown.Left > 0 && !countdown.IsUsual
}

// HasCountdown reports whether only time keeps the instance from a takeover.
func (s *State) HasCountdown() bool {
	_, ok := s.obstacle.(*mandate.Countdown)
	return ok
}

// noteObstacle keeps what a takeover waits for.
func (a *Keeper) noteObstacle(why error, countsDown bool) {
	a.host.Update(func(k *Self) {
		k.obstacle, k.obstacleAt = why, time.Now()
		if !countsDown {
			k.takeoverAt = time.Time{}
			return
		}
		k.countedDownAt = k.obstacleAt
		if countdown, ok := errors.AsType[*mandate.Countdown](why); ok && countdown.Left > 0 {
			k.takeoverAt = k.countedDownAt.Add(countdown.Left)
		}
	})
}

// AwaitsTakeover reports whether the instance counts down to a takeover. That includes the moments after
// the takeover, in which it starts its node or joins another instance.
func (a *Keeper) AwaitsTakeover() bool {
	k := a.host.Self()
	return a.life.Ctx.Err() == nil && time.Since(k.countedDownAt) < a.host.Stretch(3*a.renewalInterval()+a.cfg.UsualTimeout)
}

// noteLongLeases keeps a leader's findings for its status.
func (a *Keeper) noteLongLeases(r *mandate.Record, s *mandate.LeaderState) {
	overflow := max(r.Current.TTL.Others, s.Survey.Held.Others)
	if overflow <= s.Configured.TTL.Others {
		overflow = 0
	}
	a.host.Update(func(k *Self) { k.reserved, k.overflow = s.Survey.Reserved.ByName, overflow })
}

// longLeaseNotes are the leader's warnings about long TTLs.
func (s *State) longLeaseNotes() (notes []statustext.Note) {
	if s.overflow > 0 {
		notes = append(notes, statustext.Notef(statustext.LongTTLs, "long TTLs: more than %d locks have a long TTL, so a takeover would pause all locks for %v", fsm.MaxNamedLeases, s.overflow.Round(time.Second)))
	}
	var waiting []string
	for _, lock := range slices.Sorted(maps.Keys(s.reserved)) {
		name := strings.ReplaceAll(fmt.Sprintf(`"%.100s"`, lock), "; ", `;\x20`) // that separates the notes
		waiting = append(waiting, fmt.Sprintf("%s for %v", name, s.reserved[lock].Round(time.Second)))
	}
	if waiting != nil {
		notes = append(notes, statustext.Note{Text: "these locks wait for a holder from before the takeover, unless you release them by force: " + strings.Join(waiting, ", ")})
	}
	return notes
}

// fingerprint changes with the locks and their TTLs. It is 0 without any.
func fingerprint(ttls map[string]time.Duration) (sum uint64) {
	for lock, ttl := range ttls {
		h := fnv.New64a()
		_, _ = fmt.Fprint(h, lock, " ", ttl) // it never fails
		sum += h.Sum64()
	}
	return sum
}

// Summary is the summary of the record that this instance knows itself.
func (k *Self) Summary() protocol.Arbiter {
	r := k.known
	if r == nil {
		return protocol.Arbiter{}
	}
	return protocol.Arbiter{
		Generation: k.Generation, TTL: r.Current.TTL.Longest(), Names: fingerprint(r.Current.TTL.ByName),
		Paired: r.Pair.IsComplete(), Off: r.Off, LeftOut: r.Work.LeftOut, Began: r.Began,
	}
}

// arbiterSummary prefers that of the leader, which is newer.
func (a *Keeper) arbiterSummary(k *Self) protocol.Arbiter {
	if a.hasLeader(k) && k.View.Arbiter.Generation != 0 {
		return k.View.Arbiter
	}
	return k.Summary()
}

// IsPaired reports whether the cluster has two voters, and would survive the failure of one.
func (a *Keeper) IsPaired(k *Self) bool {
	return a.hasLeader(k) && k.View.Arbiter.Paired && len(k.View.Missing) == 0 && a.arbiterFailure(k) == nil
}

// Problem says why an instance with an arbiter has no leader.
func (a *Keeper) Problem(k *Self) string {
	countdown, isCountdown := k.obstacle.(*mandate.Countdown)
	switch {
	case k.failure != nil:
		return k.failure.Error()
	case isCountdown: // the last visit may be seconds ago
		return input.Printable(countdown.Describe(max(countdown.Left-time.Since(k.obstacleAt), time.Second)), 1000)
	case k.obstacle != nil:
		return input.Printable(k.obstacle.Error(), 1000)
	}
	return "waiting for an election, or for the arbiter's answer"
}

// Awaited says why a new instance takes no seat, and holds a rollout back; "" if it does not.
func (a *Keeper) Awaited(k *Self) string {
	switch {
	case a.cfg.Arbiter == nil || k.proved:
		return ""
	case k.failure != nil:
		return k.failure.Error()
	}
	return "this new instance waits for the arbiter's first answer"
}

// Note says why the instance cannot use its arbiter, or is "".
func (a *Keeper) Note(k *Self) string {
	err := a.arbiterFailure(k)
	switch {
	case err == nil:
		return ""
	case k.Seat != nil && a.hasLeader(k):
		return fmt.Sprintf("%v; this member can lead for another %v", err, a.MandateLeft(k).Round(time.Second))
	}
	return err.Error()
}

// Notes are the warnings of an instance that has a leader.
func (a *Keeper) Notes(k *Self) (notes []statustext.Note) {
	if a.cfg.Arbiter == nil {
		return nil
	}
	if note := a.Note(k); note != "" {
		notes = append(notes, statustext.Note{Kind: statustext.ArbiterFails, Text: note})
	}
	if k.View.LeaderName != k.Name {
		return notes
	}
	v := a.arbiterSummary(k)
	if v.Off {
		notes = append(notes, statustext.Note{Text: "the arbiter is off until all members use it"})
	}
	if v.LeftOut > 0 {
		notes = append(notes, statustext.Notef("", "%d records of finished work do not fit into the arbiter's record", v.LeftOut))
	}
	if t := v.Began; t.Lost() != "" && time.Since(t.At) < takeoverNoted {
		notes = append(notes, statustext.Notef(statustext.Takeover, "recovered: %s took over at %s because %s (%s), and may have lost %s",
			input.Printable(t.Instance, 100), t.At.Format(time.RFC3339), TakeoverCause(t.Reason), t.Reason, t.Lost()))
	}
	return append(notes, k.longLeaseNotes()...)
}

// TakeoverCause explains the reason of a takeover.
func TakeoverCause(reason mandate.TakeoverReason) string {
	return map[mandate.TakeoverReason]string{
		mandate.WasClosed: "all voters had shut down", mandate.LastOfTwo: "the other of two voters had failed",
		mandate.Abandoned: "the quorum was lost", mandate.Manual: "an operator has recovered it",
	}[reason]
}

// Metrics is nil without an arbiter.
func (a *Keeper) Metrics(k *Self) *metrics.Arbiter {
	if a.cfg.Arbiter == nil {
		return nil
	}
	v := a.arbiterSummary(k)
	m := &metrics.Arbiter{
		Grace: a.grace(), MandateLeft: a.MandateLeft(k), Paired: v.Paired, Off: v.Off, RecordsLeftOut: v.LeftOut,
		LastTakeover: metrics.Takeover{Reason: string(v.Began.Reason), Instance: v.Began.Instance, At: v.Began.At, Pause: v.Began.Pause, Lost: v.Began.Lost()},
	}
	if err := k.failure; err != nil {
		m.FailingFor, m.Error = max(time.Since(k.failingSince), 1), err.Error()
	}
	return m
}
