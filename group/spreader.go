package group

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

const (
	// reviewInterval also limits how often an instance announces a change of its health.
	reviewInterval = 500 * time.Millisecond
	// coldWait is how long a sticky group in which nothing runs waits for its instances.
	coldWait = 3 * time.Second
)

// spreader is one call of Spread.
type spreader struct {
	*participant
	work func(context.Context, string, int64) error

	life context.Context
	fail context.CancelCauseFunc
	all  sync.WaitGroup

	updates chan grouprecord.Holder // has the latest that announce has not taken
	ended   chan *run
	log     rebalanceLog

	// These belong to the goroutine of steer.
	items    []string           // sorted
	listed   grouprecord.Holder // what this instance announces
	watch    watch
	view     view
	previous lastOwners
	change   listChange
	drift    drift
	conflict listConflict
	claims   map[string]claim
	runs     map[string]*run
	health   health
	probe    string // the running item that a half-open breaker lets through

	joined    time.Time // when a sticky instance first saw itself in the group
	cold      bool      // it waits for the others
	coldTimer clock.Timer
	sawCrash  bool // an instance has left while it was young
	relisted  bool // the list has changed since the last instance arrived
}

// watch delivers views. It passes on none during an outage, so nothing moves.
type watch struct {
	latest     chan view
	withOwners bool
	stop       context.CancelFunc
}

func newSpreader(p *participant, items []string, work func(context.Context, string, int64) error) *spreader {
	s := &spreader{
		participant: p, work: work, updates: make(chan grouprecord.Holder, 1), ended: make(chan *run, 64),
		items: items, listed: p.self, previous: lastOwners{}, runs: map[string]*run{}, health: health{failures: map[string]failure{}},
		drift: drift{running: map[string]presence{}},
	}
	s.listed.List, s.listed.Items, s.listed.Health = hashOfList(items), len(items), grouprecord.Healthy
	if p.sticky != nil {
		s.listed.Sticky, s.cold = grouprecord.Young, true
		if *p.sticky == 0 {
			s.listed.Sticky = grouprecord.Steady
		}
	}
	if p.capacity != nil {
		s.listed.Capacity = min(*p.capacity, 2*MaxItems) // a whole list may start while another stops
	}
	return s
}

// replace leaves a value in a channel with one slot, and one sender.
func replace[T any](latest chan T, value T) {
	select {
	case <-latest:
	default:
	}
	latest <- value
}

// follow starts a watch.
func (s *spreader) follow(withOwners bool) {
	ctx, stop := context.WithCancel(s.life)
	latest := make(chan view, 1)
	s.watch, s.view.owners = watch{latest, withOwners, stop}, nil
	s.all.Go(func() {
		for v, err := range watchViews(ctx, s.client, s.group, withOwners) {
			switch {
			case isPermanent(err):
				s.fail(err)
			case err != nil:
				s.report("", err)
			default:
				replace(latest, v)
			}
		}
	})
}

// steer starts and stops the runs until life ends.
func (s *spreader) steer() {
	reviews := s.clock.NewTicker(reviewInterval)
	defer reviews.Stop()
	s.coldTimer = s.clock.NewTimer(coldWait)
	s.coldTimer.Stop() // until the instance has joined
	defer s.coldTimer.Stop()
	for lists := s.lists; s.life.Err() == nil; {
		select {
		case v := <-s.watch.latest:
			s.setView(v)
		case items, open := <-lists:
			if open {
				s.setItems(items)
			} else {
				lists = nil
			}
		case r := <-s.ended:
			s.collect(r)
			for range len(s.ended) {
				s.collect(<-s.ended)
			}
			s.assess()
			s.adjust()
		case <-s.coldTimer.C:
			s.cold = false
			s.plan()
		case <-reviews.C:
			s.review()
		case <-s.life.Done():
		}
	}
}

func (s *spreader) setView(v view) {
	now := s.clock.Now()
	s.log.compare(s.view, v, now)
	if s.sticky != nil {
		s.previous.update(s.view, v, now)
		s.drift.update(v, now)
		s.sawCrash = s.sawCrash || slices.ContainsFunc(s.view.instances, func(h grouprecord.Holder) bool {
			_, stays := v.instance(h.ID)
			return h.Sticky == grouprecord.Young && !stays
		})
		s.relisted = s.relisted && !slices.ContainsFunc(v.instances, func(h grouprecord.Holder) bool {
			was, _ := s.view.instance(h.ID)
			return was.Items == 0 && h.Items > 0
		})
		if _, announced := v.instance(s.self.ID); announced && s.joined.IsZero() {
			s.joined = now
			s.coldTimer.Reset(min(coldWait, *s.sticky))
		}
		s.cold = s.cold && len(v.owners) == 0 && !slices.ContainsFunc(v.instances, func(h grouprecord.Holder) bool {
			return h.List != "" && h.Sticky != grouprecord.Young
		})
	}
	s.change.update(s.view, v, s.previous, now)
	s.view = v
	s.plan()
}

func (s *spreader) setItems(items []string) {
	items, err := cleanItems(s.group, items)
	if err != nil {
		s.report("", err)
		return
	}
	if slices.Equal(items, s.items) {
		return
	}
	s.change.begin(s.listed.List, s.clock.Now())
	s.drift.noteChange(s.clock.Now())
	s.relisted = len(s.items) > 0
	if len(s.items) == 0 && len(s.view.owners) == 0 && s.listed.Sticky == grouprecord.Young && !s.joined.IsZero() { // the cold start is only now
		s.cold = true
		s.coldTimer.Reset(min(coldWait, *s.sticky))
	}
	s.items, s.listed.List, s.listed.Items = items, hashOfList(items), len(items)
	replace(s.updates, s.listed)
	for item, r := range s.runs {
		if _, listed := slices.BinarySearch(items, item); !listed {
			r.stop(ErrRemoved)
		}
	}
	s.plan()
}

// collect takes in a run that has ended, and retries failed work that stays here.
func (s *spreader) collect(r *run) {
	delete(s.runs, r.item)
	if r.failed {
		s.health.failed(r.item, outcome{r.ran, r.takesOver, s.view.failing(s.self.ID).count(r.item) > 0}, s.clock.Now())
	}
	if _, listed := slices.BinarySearch(s.items, r.item); !listed || !r.failed || !s.health.failures[r.item].staysHere() {
		return
	}
	if s.sticky != nil { // whatever the plan says in the moment in which the item is free
		s.runs[r.item] = s.start(r.item, keep, 0)
	} else if s.claims[r.item] == own {
		s.runs[r.item] = s.start(r.item, own, 0)
	}
}

// assess gives up the items that another instance is likely to run better.
func (s *spreader) assess() {
	if len(s.health.failures) == 0 {
		return
	}
	now := s.clock.Now()
	var items []string
	for item, r := range s.runs {
		phase, begun := r.state()
		if phase == working {
			s.health.running(item, begun, now)
		}
		if !begun.IsZero() || r.isRetry {
			items = append(items, item)
		}
	}
	s.health.assess(items, s.situation().healthOfOthers(), now)
	for _, item := range s.health.giveUpDue(items, now) {
		s.runs[item].stop(ErrMoved)
	}
}

// review does what depends on time.
func (s *spreader) review() {
	now, before, troubled := s.clock.Now(), s.listed, len(s.health.failures) > 0
	var hanging []string // they cannot start again here, even if their locks are lost
	waits := false
	for item, r := range s.runs {
		switch phase, _ := r.state(); phase {
		case acquiring:
			waits = waits || !r.isRetry
		case stuck:
			hanging = append(hanging, item)
		}
	}
	if troubled {
		s.assess()
		s.health.endRound(s.situation().failingAtPeers())
	}
	s.health.expire(now)
	state, failing := s.health.state(now)
	s.listed.Health, s.listed.Failing = state, grouprecord.NewItemSet(append(failing, hanging...)...)
	if !s.joined.IsZero() && now.Sub(s.joined) >= *s.sticky {
		s.listed.Sticky = grouprecord.Steady
	}
	if s.listed.Health != before.Health || s.listed.Failing != before.Failing || s.listed.Sticky != before.Sticky {
		replace(s.updates, s.listed)
	}
	forgot := s.previous.expire(now)
	drifted := s.sticky != nil && s.drift.review(s.situation(), now)
	if s.change.expire(now) || forgot || drifted || troubled {
		s.plan()
	}
	if other, warn := s.conflict.update(s.view, s.listed.List, now); warn {
		s.logs.Logger().Warn("two groups seem to share one name: their lists of items have differed for an hour",
			"group", s.group, "items", s.listed.Items, "other_instance", other.ID, "other_items", other.Items)
	}
	if line := s.log.flush(waits, now); line != nil {
		s.logs.Logger().Info("a group has rebalanced its items", append([]any{"group", s.group, "id", s.self.ID}, line...)...)
	}
}

func (s *spreader) situation() situation {
	return situation{s.view, s.group, s.listed, s.items, s.place, s.previous, s.change, s.drift, s.sawCrash, s.relisted}
}

// plan follows any change of the situation.
func (s *spreader) plan() {
	if s.cold {
		return
	}
	s.claims = claimsOf(s.situation())
	if !s.health.isClosed() {
		s.limitTakeovers()
	}
	// A Placement needs the owners only while work fails, or instances differ.
	withOwners := s.sticky != nil || len(s.health.failures) > 0
	for _, c := range s.claims {
		withOwners = withOwners || c.tries()
	}
	if withOwners != s.watch.withOwners {
		s.watch.stop()
		s.follow(withOwners)
	}
	s.adjust()
}

// limitTakeovers leaves running items with their owners, except for the probe. That is the item
// which has not failed here for the longest time.
func (s *spreader) limitTakeovers() {
	var wanted []string
	for item, c := range s.claims {
		if c == own && (s.view.owners == nil || s.view.runsElsewhere(item, s.self.ID)) {
			s.claims[item] = take
			wanted = append(wanted, item)
		}
	}
	if s.health.isOpen(s.clock.Now()) || s.view.owners == nil {
		s.probe = ""
		return
	}
	if s.runs[s.probe] == nil && len(wanted) > 0 {
		s.probe = slices.MinFunc(wanted, func(a, b string) int { return s.health.failures[a].last.Compare(s.health.failures[b].last) })
	}
	if slices.Contains(wanted, s.probe) {
		s.claims[s.probe] = own
	}
}

// adjust makes the runs fit the claims.
func (s *spreader) adjust() {
	active := 0
	for item, r := range s.runs {
		r.setRetryAt(s.health.retryAt(item))
		r.setClaim(s.claims[item], s.view.isFree(item), s.view.owners[item].id == s.self.ID)
		if phase, _ := r.state(); phase < stopping {
			active++
		}
	}
	room := math.MaxInt
	if s.sticky != nil { // work that the view does not show yet counts against this instance's share
		room = len(s.claims) - active
	}
	if s.capacity != nil {
		room = min(room, *s.capacity-len(s.runs))
	}
	spare, others := s.change.most(s.view, s.listed)-active, s.view.failing(s.self.ID)
	for _, queues := range []bool{true, false} { // its own items come first
		for item, c := range s.claims {
			if room > 0 && s.runs[item] == nil && (c == own || !queues && c.tries() && s.view.isFree(item) && spare > 0) {
				s.runs[item] = s.start(item, c, pauseBefore(c, others.count(item)))
				room, spare = room-1, spare-1
			}
		}
	}
}

// pauseBefore grows with the number of other instances at which the item fails. So an item that
// fails everywhere backs off in a large group, too.
func pauseBefore(c claim, failsAt int) time.Duration {
	pause := max(0, min(time.Duration(failsAt-1)*time.Second, longestPause/3))
	if c == standIn {
		pause += lockPause
	}
	return pause
}
