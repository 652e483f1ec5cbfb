package history

import (
	"cmp"
	"math"
	"slices"
)

// share is how much of a lock a grant takes, and how much may be held beside it in
// total. A grant that is alone has 1 and 1.
type share struct{ weight, limit int32 }

func (o *Op) asksForShare() bool { return o.Limit > max(o.Weight, 1) }

func (o *Op) floor() int64 { return cmp.Or(o.Floor, o.Token) }

func (o *Op) setFloor(floor int64) {
	if floor != o.Token {
		o.Floor = floor
	}
}

// finishShares works out the share of each grant, and the floor of each sighting.
func (l *lock) finishShares(x *index) {
	for i := range l.sights {
		l.sights[i].floor = l.floorOf(x, &l.sights[i])
	}
	if !l.shared {
		return
	}
	for _, g := range l.grants {
		switch {
		case g.share != share{}: // a look has shown it
		case g.known:
			g.share = g.asks().share
		default:
			g.share = share{1, math.MaxInt32}
		}
	}
}

// floorOf is the token below which an answer shows all grants to be over.
func (l *lock) floorOf(x *index, s *sighting) int64 {
	o := &x.ops[s.op]
	switch {
	case s.seen == nil && o.extends():
		return o.floor()
	case !l.shared:
		return s.grant.token
	case s.seen == nil, (o.Call == Look || o.Call == Release) && o.Token == s.grant.token:
		return 0 // it shows one of the holders, perhaps not the first
	}
	return s.grant.token
}

// checkShares takes the place of checkExclusion for a lock that several may hold.
func (l *lock) checkShares(x *index) {
	l.checkWeights(x)
	l.checkOneShareEach(x)
	l.checkFloors(x)
}

// checkWeights holds that the weights of grants that certainly stand are together
// at most their smallest limit. When a grant was made, these stood for certain: all
// with a smaller token that are guaranteed beyond the time at which it was known.
//
// It goes through the grants from the last known to the first. So the set of those
// that are guaranteed for long enough only grows.
func (l *lock) checkWeights(x *index) {
	byExists, byEnd := make([]int, len(l.grants)), []int(nil)
	for rank, g := range l.grants {
		byExists[rank] = rank
		if g.endBy >= 0 {
			byEnd = append(byEnd, rank)
		}
	}
	firstGuaranteed := len(l.grants)
	if len(byEnd) > 0 {
		firstGuaranteed = byEnd[0]
	}
	slices.SortStableFunc(byExists, func(a, b int) int { return cmp.Compare(l.grants[b].exists, l.grants[a].exists) })
	slices.SortStableFunc(byEnd, func(a, b int) int { return cmp.Compare(l.grants[b].end, l.grants[a].end) })
	standing := make(prefixLoad, len(l.grants)+1)
	for _, rank := range byExists {
		g := l.grants[rank]
		for ; len(byEnd) > 0 && l.grants[byEnd[0]].end > g.exists; byEnd = byEnd[1:] {
			standing.add(byEnd[0], l.grants[byEnd[0]])
		}
		if rank > firstGuaranteed {
			x.report.compared(MutualExclusion)
		}
		others := standing.below(rank)
		if others.strictest == nil {
			continue
		}
		weight, limit := others.weight+int64(g.share.weight), min(others.strictest.share.limit, g.share.limit)
		if weight > int64(limit) {
			x.broken(MutualExclusion, others.strictest.endBy, g.firstSeen,
				"with token %d, which was granted by %v, the holders of lock %q weigh %d together, and their smallest limit is %d",
				g.token, round(g.exists), l.name, weight, limit)
		}
	}
}

// checkOneShareEach holds that a RequestID does not have two shares at once.
func (l *lock) checkOneShareEach(x *index) {
	longest := map[identity]*grant{}
	for _, g := range l.grants {
		if !g.known || g.owner.requestID == "" {
			continue
		}
		earlier := longest[g.owner]
		if earlier != nil && earlier.end > g.exists {
			x.broken(OneToken, earlier.endBy, g.firstSeen,
				"a RequestID wins one grant, and has token %d beside token %d", g.token, earlier.token)
		}
		if earlier == nil || g.end > earlier.end {
			longest[g.owner] = g
		}
	}
}

// checkFloors holds that no floor is above a grant that is still guaranteed. A
// resource would refuse that holder.
func (l *lock) checkFloors(x *index) {
	ends := newPrefixMax(len(l.grants))
	for rank, g := range l.grants {
		if g.endBy >= 0 {
			ends.raise(rank, g.end, rank)
		}
	}
	for _, s := range l.sights {
		below, _ := slices.BinarySearchFunc(l.grants, s.floor, func(g *grant, floor int64) int { return cmp.Compare(g.token, floor) })
		if _, rank := ends.below(below); rank >= 0 {
			l.checkLoss(x, l.grants[rank], s.op, "was below the floor")
		}
	}
}

// seenFree lists the looks that show a shared lock as free. They speak of all its
// grants, not only of the one whose token they show.
func (l *lock) seenFree(x *index) (looks []int) {
	for _, s := range l.sights {
		if l.shared && !s.held && x.ops[s.op].Call == Look {
			looks = append(looks, s.op)
		}
	}
	return looks
}

// load is what some grants take together.
type load struct {
	weight    int64
	strictest *grant // the one with the smallest limit; nil if there is no grant
}

func (a load) plus(b load) load {
	a.weight += b.weight
	if a.strictest == nil || b.strictest != nil && b.strictest.share.limit < a.strictest.share.limit {
		a.strictest = b.strictest
	}
	return a
}

// prefixLoad is a Fenwick tree: a grant for each rank, and the load of those below a rank.
type prefixLoad []load

func (p prefixLoad) add(rank int, g *grant) {
	for i := rank + 1; i < len(p); i += i & -i {
		p[i] = p[i].plus(load{int64(g.share.weight), g})
	}
}

func (p prefixLoad) below(rank int) (sum load) {
	for i := rank; i > 0; i -= i & -i {
		sum = sum.plus(p[i])
	}
	return sum
}
