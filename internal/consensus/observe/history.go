package observe

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// keptEvents has a limit for each kind, so that a burst of expiries leaves the others alone. With the
// longest names, a history must fit into a peer's hello.
var keptEvents = [...]int{
	pb.Event_FORCED_RELEASE: 50, pb.Event_LEADER_CHANGE: 50, pb.Event_DEADLOCK: 10,
	pb.Event_INSTANCE_LOST: 50, pb.Event_RELEASE_AT_RESTART: 50, pb.Event_TAKEOVER: 1,
}

// MaxCaller is how many bytes of its holder's caller an expiry keeps. More would not fit into a hello.
const MaxCaller = 64

// keptLosses has room for all that one client reports.
const keptLosses = 500

const (
	silentHolder = "the holder stopped renewing, and has not said why: it may have crashed, or still be paused or cut off"
	beforeStart  = "the reason is unknown: the lock expired before this member started"
	absentHolder = "the lock was granted to a caller that had disconnected"
)

// history is what a member remembers. Every member keeps one, so that the next leader has it.
type history struct {
	sync.Mutex
	since              int64 // µs
	started            int64 // µs; of the time before, the member knows only what its log has
	replayed           bool  // the log had calls from that time
	contention         contention
	blockages          blockages
	events             [len(keptEvents)][]*pb.Event // by kind, the oldest first
	expiries, ofGroups expiries                     // these are not in events
	early              []*pb.Loss                   // reported before their grants have expired
}

// Applied adds what an entry did to the history. Every member calls it, also when it replays its log.
func (r *Recorder) Applied(e *command.Entry, out *fsm.Outcome) {
	if r == nil {
		return
	}
	h := &r.history
	h.Lock()
	defer h.Unlock()
	h.since = min(h.since, e.Wall)
	h.replayed = h.replayed || e.Wall < h.started && len(e.Commands) > 0
	h.contention.note(e.Wall, out)
	h.blockages.note(e.Wall, out)
	for i := 0; out.Expired > 0 && i < len(out.Ends); i++ {
		if end := &out.Ends[i]; isLoss(end) {
			h.addExpiry(e.Wall, end)
		}
	}
}

func (h *history) addExpiry(now int64, end *fsm.End) {
	event := &pb.Event{Kind: pb.Event_EXPIRY, Time: timestamppb.New(time.UnixMicro(now)), LockId: end.Lock, Holder: end.Owner, Token: end.Token}
	event.Caller = input.Printable(end.Caller, MaxCaller)
	switch {
	case end.Unclaimed:
		event.Cause, event.Reason = pb.Event_ABSENT_HOLDER, absentHolder
	case now < h.started:
		event.Cause, event.Reason = pb.Event_BEFORE_START, beforeStart
	default:
		event.Cause, event.Reason = pb.Event_SILENT_HOLDER, silentHolder
	}
	if i := slices.IndexFunc(h.early, func(loss *pb.Loss) bool { return explains(loss, event) }); i >= 0 {
		explain(event, h.early[i])
		h.early = slices.Delete(h.early, i, i+1)
	}
	h.add(event)
}

func explains(loss *pb.Loss, expiry *pb.Event) bool {
	return loss.Token == expiry.Token && loss.Holder == expiry.Holder
}

func explain(expiry *pb.Event, loss *pb.Loss) {
	expiry.Cause, expiry.Reason = diagnostics.CauseOf(loss), diagnostics.Explain(loss)
}

func (h *history) add(e *pb.Event) {
	switch {
	case e.Kind == pb.Event_EXPIRY && input.IsGroupLock(e.LockId):
		h.ofGroups.add(e)
	case e.Kind == pb.Event_EXPIRY:
		h.expiries.add(e)
	case e.Kind > 0 && int(e.Kind) < len(keptEvents): // a newer peer may know other kinds
		h.events[e.Kind] = appendLatest(h.events[e.Kind], e, keptEvents[e.Kind])
	}
}

// appendLatest drops the oldest item of a full list.
func appendLatest[T any](list []*T, item *T, limit int) []*T {
	if len(list) == limit {
		list[0], list = nil, list[1:]
	}
	return append(list, item)
}

// Skipped starts the count of contention anew, because a snapshot has replaced entries.
func (r *Recorder) Skipped() {
	if r == nil {
		return
	}
	now := r.clock.Now()
	r.history.Lock()
	defer r.history.Unlock()
	r.history.since, r.history.contention, r.history.blockages = now.UnixMicro(), contention{}, blockages{}
}

// Remember adds an event that the log does not have. It reports false for a deadlock or a takeover that it knows.
func (r *Recorder) Remember(e *pb.Event) (added bool) {
	if r == nil {
		return false
	}
	h := &r.history
	h.Lock()
	defer h.Unlock()
	sameCycle := func(known *pb.Event) bool { return proto.Equal(known.Deadlock, e.Deadlock) }
	sameEvent := func(known *pb.Event) bool { return proto.Equal(known, e) }
	if slices.ContainsFunc(h.events[pb.Event_DEADLOCK], sameCycle) || slices.ContainsFunc(h.events[pb.Event_TAKEOVER], sameEvent) {
		return false
	}
	h.add(proto.CloneOf(e)) // ExplainLoss may change it while the caller sends e to other members
	return true
}

// ExplainLoss gives an expiry the reason that its holder has reported.
func (r *Recorder) ExplainLoss(loss *pb.Loss) {
	h := &r.history
	h.Lock()
	defer h.Unlock()
	for _, expiry := range slices.Concat(h.expiries.events, h.ofGroups.events) {
		if explains(loss, expiry) {
			explain(expiry, loss)
			return
		}
	}
	h.early = appendLatest(h.early, loss, keptLosses)
}

func (h *history) allEvents() []*pb.Event {
	return slices.Concat(h.ofGroups.events, h.expiries.events, slices.Concat(h.events[:]...))
}

// History returns a copy of what this member remembers.
func (r *Recorder) History() *pb.History {
	now, h := r.clock.Now(), &r.history
	hourBegins := now.Truncate(time.Minute).Add(-(minutes - 1) * time.Minute)
	h.Lock()
	defer h.Unlock()
	answer := &pb.History{
		Since: timestamppb.New(time.UnixMicro(max(h.since, hourBegins.UnixMicro()))), Until: timestamppb.New(now),
		Contended: h.contention.top(now.UnixMicro()),
	}
	if started := time.UnixMicro(h.started); h.replayed && answer.Since.AsTime().Before(started) {
		answer.Notes = []string{"The member that keeps this history started at " + started.UTC().Format("15:04:05 MST") +
			". Earlier deadlocks, forced releases, leader changes and reasons for expiries are missing."}
	}
	for _, until := range []time.Time{h.expiries.droppedUntil, h.ofGroups.droppedUntil} {
		if until.After(hourBegins) && until.After(answer.ExpiriesDroppedUntil.AsTime()) {
			answer.ExpiriesDroppedUntil = timestamppb.New(until)
		}
	}
	for _, takeover := range h.events[pb.Event_TAKEOVER] {
		if at := takeover.Time.AsTime(); at.After(hourBegins) {
			answer.Notes = append(answer.Notes, "A takeover at "+at.Format("15:04:05 MST")+" has emptied the history. Earlier contention and events are missing.")
		}
	}
	for _, e := range slices.Backward(h.allEvents()) {
		answer.Events = append(answer.Events, proto.CloneOf(e))
	}
	slices.SortStableFunc(answer.Events, func(a, b *pb.Event) int { return b.Time.AsTime().Compare(a.Time.AsTime()) })
	return answer
}
