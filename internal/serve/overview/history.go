package overview

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/pb"
)

// A history shows at most this much. A search finds the rest.
const (
	maxContended     = 10
	maxEventsOfAKind = 10
	// fewExpiries of one process get a row each.
	fewExpiries = 3
)

// History is the part of a view that looks back.
type History struct {
	// Since and Until bound the time in which Contended has counted. They are zero if it is unavailable.
	Since     time.Time    `json:"since,omitzero"`
	Until     time.Time    `json:"until,omitzero"`
	Contended []Contention `json:"contended,omitempty"`
	// Events has the latest of each kind, the newest first. MatchingEvents counts them, shown or not.
	Events         []Event `json:"events,omitempty"`
	MatchingEvents int     `json:"matching_events,omitempty"`
	// EventsNote says that events were dropped, which may have matched.
	EventsNote string `json:"events_note,omitempty"`
	// Deadlocks are all that exist now. A search does not hide them.
	Deadlocks []Deadlock `json:"deadlocks,omitempty"`
	// Notes say what is unavailable.
	Notes []string `json:"notes,omitempty"`

	blockages []*pb.Blockage // all of them, the longest first
	// remembered are the stuck waits that a stream has just seen. They count only for a lock without waiters.
	remembered []*pb.Blockage
	failure    string // the note that says why it cannot be read

	// A search does not narrow these.
	contention    map[string]*pb.Contention // by lock
	lost          map[string]time.Time      // the last loss of each instance
	expired       int32                     // in the last minute
	dropsExpiries bool                      // expired is only a lower bound
}

// Contention is a pb.Contention.
type Contention struct {
	Name          string    `json:"name"`
	Waits         int64     `json:"waits"`
	TimedOut      int64     `json:"timed_out"`
	Cancelled     int64     `json:"cancelled"`
	TotalWait     float64   `json:"total_wait_seconds"`
	LongestWait   float64   `json:"longest_wait_seconds"`
	LongestHold   float64   `json:"longest_hold_seconds"`
	LongestHolder string    `json:"longest_holder,omitempty"`
	ByMinute      []float32 `json:"wait_seconds_by_minute"`
}

// Event is a pb.Event.
type Event struct {
	Time   time.Time `json:"time"`
	Kind   string    `json:"kind"`
	Lock   string    `json:"lock,omitempty"`
	Holder string    `json:"holder,omitempty"`
	// Caller is the identity and address of a holder that had asked over HTTP.
	Caller string `json:"caller,omitempty"`
	Token  int64  `json:"token,string,omitempty"`
	Reason string `json:"reason"`
	// More counts the other locks of the same process, and group if any, that have expired with this one.
	More int `json:"more,omitempty"`
}

// Deadlock is a pb.Deadlock.
type Deadlock struct {
	Text    string `json:"text"`
	Links   []Link `json:"links"`
	Partial bool   `json:"partial,omitempty"`
}

// Link is a holder of one lock that waits for another.
type Link struct {
	Lock     string `json:"lock"`
	Holder   string `json:"holder"`
	Token    int64  `json:"token,string"`
	WaitsFor string `json:"waits_for,omitempty"`
}

// A HistorySource is a Source that also has the recent events of locks.
type HistorySource interface {
	GetHistory(context.Context) (*pb.History, error)
}

// ReadHistory returns the history of the locks that match. Leader changes count as those of the name "".
// What cannot be read is a note.
func ReadHistory(ctx context.Context, from Source, matches func(lock string) bool) History {
	return readHistory(ctx, from, func(lock, _ string) bool { return matches(lock) })
}

// filter chooses rows. An event without a lock names its instances in its reason, which then counts as the holder.
type filter func(lock, holder string) bool

func readHistory(ctx context.Context, from Source, matches filter) History {
	source, ok := from.(HistorySource)
	if !ok {
		return historyOf(diagnostics.Unsupported(), matches)
	}
	ctx, cancel := context.WithTimeout(ctx, readLimit)
	defer cancel()
	all, err := source.GetHistory(ctx)
	if err != nil {
		failure := "The history cannot be read: " + reason(err)
		return History{Notes: []string{failure}, failure: failure}
	}
	return historyOf(all, matches)
}

func historyOf(all *pb.History, matches filter) History {
	h := History{Notes: all.Notes, blockages: all.Blockages}
	if all.Since != nil {
		h.Since, h.Until = all.Since.AsTime(), all.Until.AsTime()
	}
	h.keepForVerdict(all)
	for _, c := range all.Contended {
		if matches(c.LockId, c.LongestHolder) && len(h.Contended) < maxContended {
			h.Contended = append(h.Contended, contentionOf(c))
		}
	}
	if until := all.ExpiriesDroppedUntil; until != nil {
		h.EventsNote = "Some expiries up to " + until.AsTime().Format("15:04:05 MST") + " are no longer kept, so a search cannot find them."
	}
	seen := map[string]int{}
	for _, e := range eventsOf(all.Events, matches) {
		h.MatchingEvents++
		seen[e.Kind]++
		if seen[e.Kind] <= maxEventsOfAKind {
			h.Events = append(h.Events, e)
		}
	}
	for _, d := range all.Deadlocks {
		h.Deadlocks = append(h.Deadlocks, deadlockOf(d))
	}
	return h
}

// keepForVerdict counts the expiries here, because all instances show the leader's history, and a new member's own count begins at zero.
func (h *History) keepForVerdict(all *pb.History) {
	h.contention, h.lost = map[string]*pb.Contention{}, map[string]time.Time{}
	for _, c := range all.Contended {
		h.contention[c.LockId] = c
	}
	minuteAgo := h.Until.Add(-time.Minute)
	h.dropsExpiries = all.ExpiriesDroppedUntil != nil && all.ExpiriesDroppedUntil.AsTime().After(minuteAgo)
	for _, e := range all.Events {
		switch at := e.Time.AsTime(); {
		case e.Kind == pb.Event_EXPIRY && e.Cause != pb.Event_LOST_QUORUM && at.After(minuteAgo): // a takeover has its own note
			h.expired++
		case e.Instance != "" && at.After(h.lost[e.Instance]):
			h.lost[e.Instance] = at
		}
	}
}

// expiries returns those of the last minute. own is the count of the member that was asked.
func (h *History) expiries(own int32) int32 {
	if h.Until.IsZero() || h.dropsExpiries {
		return max(own, h.expired)
	}
	return h.expired
}

// lossOfHolder returns when the instance of a lock's holder was lost, if the holder has been silent since. Otherwise it is zero.
func (h *History) lossOfHolder(info *client.LockInfo) time.Time {
	const delay = 2 * time.Second // between an instance's last report or its restart, and the time of the event
	at := h.lost[diagnostics.InstanceIn(info.OwnerID)]
	if at.Sub(info.AcquiredAt) < delay || info.LastModifiedAt.Sub(at) > delay {
		return time.Time{}
	}
	return at
}

// incident is what the expiries in one row have in common. Their reasons differ: each lock notices a pause of another length.
type incident struct {
	group, process string
	cause          pb.Event_Cause
}

// eventsOf returns the events that match. The locks that one process has lost together are one event.
func eventsOf(all []*pb.Event, matches filter) (events []Event) {
	latest := map[incident]int{}
	all = slices.DeleteFunc(slices.Clone(all), func(e *pb.Event) bool {
		matchesLink := func(link *pb.Deadlock_Link) bool { return matches(link.LockId, link.Holder) }
		return !matches(e.LockId, cmp.Or(e.Holder, e.Reason)) && !slices.ContainsFunc(e.Deadlock.GetLinks(), matchesLink)
	})
	lost := expiriesByProcess(all)
	for _, e := range all {
		event := eventOf(e)
		if matches("", e.Holder) { // the names of these are gone
			event.More = int(e.Dropped)
		}
		key := incident{groupOf(e.LockId), diagnostics.ProcessOf(e.Holder), e.Cause}
		isOneOfMany := input.IsGroupLock(e.LockId) || lost[key.process] > fewExpiries
		if e.Kind == pb.Event_EXPIRY && isOneOfMany {
			if i, known := latest[key]; known && events[i].Time.Sub(event.Time) < time.Minute {
				events[i].More += 1 + event.More
				continue
			}
			latest[key] = len(events)
		}
		events = append(events, event)
	}
	return events
}

func expiriesByProcess(events []*pb.Event) map[string]int64 {
	counts := map[string]int64{}
	for _, e := range events {
		if e.Kind == pb.Event_EXPIRY {
			counts[diagnostics.ProcessOf(e.Holder)]++
		}
	}
	return counts
}

func groupOf(lock string) string {
	if !input.IsGroupLock(lock) {
		return ""
	}
	return grouprecord.GroupOf(lock)
}

func contentionOf(c *pb.Contention) Contention {
	return Contention{
		Name: c.LockId, Waits: c.Waits, TimedOut: c.TimedOut, Cancelled: c.Cancelled,
		TotalWait: seconds(c.TotalWait.AsDuration()), LongestWait: seconds(c.LongestWait.AsDuration()),
		LongestHold: seconds(c.LongestHold.AsDuration()), LongestHolder: c.LongestHolder, ByMinute: c.WaitSeconds,
	}
}

func eventOf(e *pb.Event) Event {
	event := Event{Time: e.Time.AsTime(), Kind: strings.ToLower(e.Kind.String()), Lock: e.LockId, Holder: e.Holder, Caller: e.Caller, Token: e.Token, Reason: e.Reason}
	if e.Deadlock != nil {
		event.Reason = deadlock.Describe(e.Deadlock)
	}
	return event
}

func deadlockOf(d *pb.Deadlock) Deadlock {
	shown := Deadlock{Text: "Deadlock: " + deadlock.Describe(d) + ". " + deadlock.Advice(d), Partial: d.Partial}
	for _, link := range d.Links {
		shown.Links = append(shown.Links, Link{Lock: link.LockId, Holder: link.Holder, Token: link.Token, WaitsFor: link.WaitsFor})
	}
	return shown
}

// DeadlocksOf returns the deadlocks in which a lock is held.
func (h *History) DeadlocksOf(lock string) []Deadlock {
	return slices.DeleteFunc(slices.Clone(h.Deadlocks), func(d Deadlock) bool { return !d.holds(lock) })
}

func (d *Deadlock) holds(lock string) bool {
	return slices.ContainsFunc(d.Links, func(link Link) bool { return link.Lock == lock })
}
