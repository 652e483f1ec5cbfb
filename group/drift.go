package group

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

const (
	// driftAfter is how long lists must differ until the group stops expecting them to become equal.
	driftAfter = time.Minute
	// lastingAfter is how long an item must have run to count while the lists differ.
	lastingAfter = 90 * time.Second
	// restlessWithin is the time in which two changes make a list one that keeps changing.
	restlessWithin = 3 * time.Minute
)

// drift follows a sticky group whose lists may never be equal, because items come and go, and each instance
// reloads on its own timer. Its loads then swing with each reload. So it is balanced by the lasting items alone.
type drift struct {
	lasting  map[string]time.Time // since when each has run; nil unless the lists have differed for driftAfter
	strict   bool                 // a difference of two items is evened out
	restless bool                 // this instance's list keeps changing, and another has a different one

	running     map[string]presence
	differing   time.Time    // since when the lists differ; zero while they are equal
	changes     [2]time.Time // the last two of this instance's list
	receivers   []string
	strictUntil time.Time
}

// presence is the time for which an item has had an owner. A move or a restart does not end it.
type presence struct{ since, freed time.Time }

func (d *drift) noteChange(now time.Time) { d.changes = [2]time.Time{d.changes[1], now} }

// update takes in the next view.
func (d *drift) update(v view, now time.Time) {
	for item, p := range d.running {
		switch {
		case !p.freed.IsZero() && now.Sub(p.freed) > listWait:
			delete(d.running, item)
		case p.freed.IsZero() && v.isFree(item):
			d.running[item] = presence{p.since, now}
		}
	}
	for item := range v.owners {
		if p, known := d.running[item]; !known || !p.freed.IsZero() {
			d.running[item] = presence{since: cmp.Or(p.since, now)}
		}
	}
}

// review does what depends on time, and reports whether the plan may have changed.
func (d *drift) review(s situation, now time.Time) bool {
	before := *d
	if slices.ContainsFunc(s.instances, func(h grouprecord.Holder) bool { return h.Items > 0 && h.List != s.self.List }) {
		d.differing = cmp.Or(d.differing, now)
	} else {
		d.differing = time.Time{}
	}
	d.restless = !d.differing.IsZero() && now.Sub(d.changes[0]) < restlessWithin
	d.lasting = nil
	if !d.differing.IsZero() && now.Sub(d.differing) >= driftAfter {
		d.lasting = map[string]time.Time{}
		for item, p := range d.running {
			if now.Sub(p.since) >= lastingAfter && p.freed.IsZero() {
				d.lasting[item] = p.since
			}
		}
	}
	s.drift = *d
	d.setStrict(newStickyPlan(s), now)
	return d.strict != before.strict || d.restless != before.restless ||
		(d.lasting == nil) != (before.lasting == nil) || !maps.Equal(d.lasting, before.lasting)
}

// setStrict asks for even loads after the instances have changed, or the loads have grown far apart.
// At other times, a lasting item does not move just because others have ended.
func (d *drift) setStrict(p *stickyPlan, now time.Time) {
	receivers, strictFor := filter(p.nodes, p.receives), time.Duration(0)
	var ids []string
	for _, n := range receivers {
		ids = append(ids, n.ID)
	}
	if !slices.Equal(ids, d.receivers) {
		d.receivers, strictFor = ids, lastingAfter+listWait // a new instance must first see which items last
	} else if d.lasting != nil {
		p.countLasting()
		from, to := mostLoaded(p.nodes, nil), leastLoaded(receivers, 0)
		if from != nil && to != nil && from.load-to.load >= 2+int(2*math.Sqrt(float64(to.load))) { // more than chance explains
			strictFor = listWait
		}
	}
	if until := now.Add(strictFor); until.After(d.strictUntil) {
		d.strictUntil = until
	}
	d.strict = now.Before(d.strictUntil)
}

// countLasting sets the loads to the lasting items, which all instances see alike, whatever they list.
func (p *stickyPlan) countLasting() {
	for _, n := range p.nodes {
		n.locks, n.load, n.movable = 0, 0, nil
	}
	sets := p.failing("")
	for item, owner := range p.owners {
		n := p.byID[owner.id]
		if n == nil {
			continue
		}
		n.locks++
		if _, lasts := p.drift.lasting[item]; lasts && sets.count(item) == 0 {
			n.load++
			n.movable = append(n.movable, item)
		}
	}
}

// evenOutLasting agrees only on how many items go from one instance to another. Nobody knows what the others
// list, so the receiver chooses the items, and the giver lets go of those that somebody waits for.
func (p *stickyPlan) evenOutLasting() {
	self := p.byID[p.self.ID]
	// An instance may list none of the items that it should take. That must not keep equal lists uneven.
	for _, nodes := range [][]*node{p.nodes, p.peers} {
		p.countLasting()
		owed, gives := map[*node]int{}, false
		p.trade(nodes, 0, p.mostToReceive(len(p.drift.lasting), p.nodes), func(from, to *node) {
			gives = gives || from == self
			if to == self {
				owed[from]++
			}
		})
		for _, item := range self.movable {
			if gives && p.claims[item] == keep {
				p.claims[item] = none
			}
		}
		if p.choose(owed) > 0 {
			return
		}
	}
}

// choose claims so many items of each node as this instance lists, the newest first, and returns their number.
func (p *stickyPlan) choose(owed map[*node]int) (claimed int) {
	seed := mix(hash(p.self.ID)) // so that two receivers seldom want the same item
	for n, count := range owed {
		listed := filter(n.movable, func(item string) bool {
			_, found := slices.BinarySearch(p.items, item)
			return found
		})
		slices.SortFunc(listed, func(a, b string) int {
			return cmp.Or(p.drift.lasting[b].Compare(p.drift.lasting[a]), cmp.Compare(mix(seed^hash(a)), mix(seed^hash(b))))
		})
		for _, item := range listed[:min(count, len(listed))] {
			p.claims[item] = own
			claimed++
		}
	}
	return claimed
}
