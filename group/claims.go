package group

import (
	"slices"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// claim is what an instance should do about an item of its list. A running item moves only if its
// successor queues for it and its owner does not keep it. So one stale view cannot move it.
type claim uint8

const (
	// none: if it has the item, it goes on until somebody waits.
	none claim = iota
	// standIn: as take, but it lets the instance go first on which the item is placed. That one
	// may not run the item, for example because it has another list.
	standIn
	// take: as none, but it takes the item if that is free.
	take
	// keep: if it has the item, it keeps it from those who wait.
	keep
	// own: it queues for the item, and keeps it.
	own
)

func (c claim) tries() bool { return c == standIn || c == take }
func (c claim) keeps() bool { return c == keep || c == own }

// situation is all that placement depends on.
type situation struct {
	view
	group    string
	self     grouprecord.Holder
	items    []string   // sorted; self.List is their hash
	place    Placement  // unless self is sticky
	previous lastOwners // if self is sticky
	change   listChange
	drift    drift // if self is sticky
	sawCrash bool  // self has seen an instance leave while it was young
	relisted bool  // its list has changed since the last instance arrived
}

// claimsOf decides for one instance. It is pure. Peers in the same situation together claim each
// free item for which they have room, unless it is placed on an instance that is sure to take it.
// An instance that others do not see claims nothing.
func claimsOf(s situation) map[string]claim {
	switch h, _ := s.instance(s.self.ID); {
	case h.List == "":
		return nil
	case s.self.Sticky != "":
		return stickyClaims(s)
	}
	return placedClaims(s)
}

// isPeer reports whether an instance decides as this one does: with the same list and rules.
func (s *situation) isPeer(h grouprecord.Holder) bool {
	return h.ID == s.self.ID || h.List == s.self.List && h.Health != "" && (h.Sticky == "") == (s.self.Sticky == "")
}

// failingAtPeers has a set for each other peer, even an empty one.
func (s situation) failingAtPeers() (sets failingSets) {
	for _, h := range s.instances {
		if h.ID != s.self.ID && s.isPeer(h) {
			sets = append(sets, h.Failing)
		}
	}
	return sets
}

// healthOfOthers leaves out the instances that cannot tell whether work would fail there.
func (s situation) healthOfOthers() (levels []grouprecord.Health) {
	working := map[string]bool{}
	for _, owner := range s.owners {
		working[owner.id] = true
	}
	for _, h := range s.instances {
		awaitsShare := h.Sticky == grouprecord.Young && h.Health == grouprecord.Healthy && !working[h.ID]
		if h.ID != s.self.ID && h.Health != "" && h.Items > 0 && !awaitsShare {
			levels = append(levels, h.Health)
		}
	}
	return levels
}

// placedClaims follows a Placement. That sees all instances, whatever their health, so a failure moves no other item.
func placedClaims(s situation) map[string]claim {
	all := filter(s.instances, func(h grouprecord.Holder) bool { return h.List != "" })
	peers := filter(all, s.isPeer)
	healthy := filter(peers, func(h grouprecord.Holder) bool { return h.Health != grouprecord.Unhealthy })
	claims, failing, placed := map[string]claim{}, s.failing(""), placeAll(s.items, instancesOf(all), s.place)
	var unsure []string
	for _, item := range s.items {
		switch home, _ := s.instance(placed[item]); {
		case failing.count(item) > 0 || len(healthy) == 0:
			if nextToTry(item, home.ID, peers) == s.self.ID {
				claims[item] = take
			}
		case home.Health == grouprecord.Unhealthy:
			unsure = append(unsure, item)
		case home.ID == s.self.ID:
			claims[item] = own
		case home.List != s.self.List || home.Sticky != "":
			unsure = append(unsure, item)
		}
	}
	if len(unsure) == 0 {
		return claims
	}
	for item, id := range placeAll(unsure, instancesOf(healthy), s.place) {
		if id == s.self.ID {
			claims[item] = standIn
		}
	}
	return claims
}

// nextToTry returns the ID of the candidate that is most likely to run a failing item, or "" if
// there is none. Among equals, that is the preferred one, and then a hash decides.
func nextToTry(item, preferred string, candidates []grouprecord.Holder) (id string) {
	key, seed := grouprecord.KeyOf(item), hash(item)
	var best [4]uint64
	for _, h := range candidates {
		rank := [...]uint64{penalty(h.Failing.Has(key)), penalty(h.Health == grouprecord.Unhealthy), penalty(h.ID != preferred), mix(seed ^ hash(h.ID))}
		if id == "" || slices.Compare(rank[:], best[:]) < 0 {
			id, best = h.ID, rank
		}
	}
	return id
}

// penalty sorts false before true.
func penalty(applies bool) uint64 {
	if applies {
		return 1
	}
	return 0
}

func filter[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !wanted(v) })
}
