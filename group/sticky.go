package group

import (
	"cmp"
	"math"
	"slices"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

// stickyPlan is the placement of WithSticky.
//
// Instances act on views of different ages, so a plan must stay the same while it is carried out.
// Each step therefore first decides how many items an instance gets, and then deals the items out
// in consecutive blocks. An item that has arrived shortens its own block, and shifts no other.
type stickyPlan struct {
	situation
	nodes  []*node // the sticky instances, in the order that breaks ties
	peers  []*node
	byID   map[string]*node
	claims map[string]claim // has an entry for each item that this instance holds or gets

	isNew bool // all instances are young, and neither a crash loop nor a new list explains uneven loads
}

// node is an instance with the items that it has in a plan.
type node struct {
	grouprecord.Holder
	peer    bool
	locks   int      // count against its capacity
	load    int      // is evened out; it lacks items that fail, or have left its list
	movable []string // run here
}

func (n *node) hasRoom() bool   { return n.Capacity == 0 || n.locks < n.Capacity }
func (n *node) isHealthy() bool { return n.Health != grouprecord.Unhealthy }
func (n *node) isSteady() bool  { return n.Sticky == grouprecord.Steady }
func (n *node) add()            { n.locks, n.load = n.locks+1, n.load+1 }

func stickyClaims(s situation) map[string]claim {
	p := newStickyPlan(s)
	free, failing := p.countLoads()
	// The items of an instance that has ended young go to steady ones, within a bound. Otherwise
	// a crash loop would get them back at each start, as the least loaded instance.
	dropped := filter(free, func(item string) bool { return s.previous[item].young })
	free = filter(free, func(item string) bool { return !s.previous[item].young })
	unsure := p.deal(dropped, quotas(len(dropped), p.nodes, twiceTheShare(len(s.items), p.healthy())), take)
	unsure = append(unsure, p.deal(free, quotas(len(free), p.nodes, 0), take)...)
	p.placeFailing(failing)
	if !s.change.isUnderWay() && !s.drift.restless && s.drift.lasting == nil {
		p.evenOut(len(failing))
	}
	p.deal(unsure, quotas(len(unsure), p.peers, 0), standIn)
	if s.drift.lasting != nil && s.drift.strict {
		p.evenOutLasting()
	}
	return p.claims
}

func newStickyPlan(s situation) *stickyPlan {
	p := &stickyPlan{situation: s, byID: map[string]*node{}, claims: map[string]claim{}}
	for _, h := range s.instances {
		if h.Sticky != "" && h.Items > 0 || h.ID == s.self.ID {
			p.byID[h.ID] = &node{Holder: h, peer: s.isPeer(h)}
			p.nodes = append(p.nodes, p.byID[h.ID])
		}
	}
	seed := mix(hash(s.group))
	slices.SortStableFunc(p.nodes, func(a, b *node) int { // in a rollout, the young ones stay
		return cmp.Or(cmp.Compare(penalty(a.isSteady()), penalty(b.isSteady())), cmp.Compare(mix(seed^hash(a.ID)), mix(seed^hash(b.ID))))
	})
	p.peers = filter(p.nodes, func(n *node) bool { return n.peer })
	p.isNew = !s.sawCrash && !s.relisted && !slices.ContainsFunc(s.instances, func(h grouprecord.Holder) bool {
		return h.List != "" && h.Sticky != grouprecord.Young
	})
	return p
}

// receives reports whether running items may move to a node. In a new group, no instance has
// proved more than another, and the first one would otherwise keep all items for the whole delay.
func (p *stickyPlan) receives(n *node) bool { return n.isHealthy() && (n.isSteady() || p.isNew) }

func (p *stickyPlan) healthy() int { return len(filter(p.nodes, (*node).isHealthy)) }

// countLoads leaves running items where they are. The item of an instance that has left counts as free.
func (p *stickyPlan) countLoads() (free, failing []string) {
	for _, owner := range p.owners {
		if n := p.byID[owner.id]; n != nil && n.peer {
			n.locks++
		} else if n != nil {
			n.add()
		}
	}
	held, sets := keep, p.failing("")
	if slices.ContainsFunc(p.instances, func(h grouprecord.Holder) bool { return h.List != "" && h.Sticky == "" }) {
		held = none // that instance queues for its share
	}
	for _, item := range p.items {
		owner := p.owners[item].id
		if owner == p.self.ID {
			p.claims[item] = held
		}
		switch n := p.byID[owner]; {
		case sets.count(item) > 0:
			failing = append(failing, item)
		case n != nil && n.peer:
			n.load++
			n.movable = append(n.movable, item)
		case !p.runsElsewhere(item, p.self.ID) && !p.change.removes(item, p.view, p.self):
			free = append(free, item)
		}
	}
	return free, failing
}

// leastLoaded returns nil if no node has room. Health counts before the load, and a steady node
// comes first while its load is below steadyUpTo.
func leastLoaded(nodes []*node, steadyUpTo int) (best *node) {
	lowest := uint64(math.MaxUint64)
	for _, n := range nodes {
		rank := penalty(!n.isHealthy())<<33 | penalty(!n.isSteady() || n.load >= steadyUpTo)<<32 | uint64(n.load)
		if rank < lowest && n.hasRoom() {
			best, lowest = n, rank
		}
	}
	return best
}

// quotas adds up to count items to the loads, and returns how many each node gets.
func quotas(count int, nodes []*node, steadyUpTo int) map[*node]int {
	quota := map[*node]int{}
	for range count {
		n := leastLoaded(nodes, steadyUpTo)
		if n == nil {
			break
		}
		n.add()
		quota[n]++
	}
	return quota
}

// deal fills the quotas, if possible with items that a node has just had. It returns the items
// that went to nodes with another list.
func (p *stickyPlan) deal(items []string, quota map[*node]int, c claim) (unsure []string) {
	give := func(item string, n *node) {
		quota[n]--
		switch last := p.byID[p.previous[item].id]; {
		case !n.peer:
			unsure = append(unsure, item)
		case n.ID != p.self.ID:
		case c == take && !p.isFree(item):
			p.claims[item] = own
		case c == take && last != nil && last != n: // if its work has failed, the last owner takes it again
			p.claims[item] = standIn
		default:
			p.claims[item] = c
		}
	}
	var rest []string
	for _, item := range items {
		if n := p.byID[p.previous[item].id]; quota[n] > 0 {
			give(item, n)
		} else {
			rest = append(rest, item)
		}
	}
	for _, n := range p.nodes {
		for ; quota[n] > 0; rest = rest[1:] {
			give(rest[0], n)
		}
	}
	return unsure
}

// placeFailing gives a free item that has failed at one instance to the least loaded other one.
// After more failures the load does not count, because broken instances have the lowest.
func (p *stickyPlan) placeFailing(items []string) {
	sets := p.failing("")
	var candidates []grouprecord.Holder
	for _, item := range filter(items, p.isFree) {
		roomy, key, preferred := filter(p.peers, (*node).hasRoom), grouprecord.KeyOf(item), ""
		if len(roomy) == 0 {
			return
		}
		fit := filter(roomy, func(n *node) bool { return n.isHealthy() && !n.Failing.Has(key) })
		if len(fit) > 0 && sets.count(item) == 1 {
			preferred = slices.MinFunc(fit, func(a, b *node) int { return a.locks - b.locks }).ID
		}
		candidates = candidates[:0]
		for _, n := range roomy {
			candidates = append(candidates, n.Holder)
		}
		id := nextToTry(item, preferred, candidates)
		p.byID[id].locks++
		if id == p.self.ID {
			p.claims[item] = take
		}
	}
}

// evenOut moves running items from the most to the least loaded peers.
func (p *stickyPlan) evenOut(failing int) {
	quota, surplus := map[*node]int{}, map[*node]int{}
	p.trade(p.peers, failing, p.mostToReceive(len(p.items), p.peers), func(from, to *node) {
		surplus[from]++
		quota[to]++
	})
	var moving []string
	for _, n := range p.peers {
		moving = append(moving, p.release(n, surplus[n])...)
	}
	p.deal(moving, quota, own)
}

// mostToReceive is the even share if some healthy node cannot take part yet. More would move again when it does.
func (p *stickyPlan) mostToReceive(items int, trading []*node) int {
	if healthy := p.healthy(); healthy > len(filter(trading, p.receives)) {
		return max(1, items/healthy)
	}
	return math.MaxInt
}

// trade evens out the loads of nodes, and calls move for each item that this takes. Failing items count
// for the least loaded ones, wherever they are at the moment. So their attempts move nothing else.
func (p *stickyPlan) trade(nodes []*node, failing, most int, move func(from, to *node)) {
	receivers := filter(nodes, p.receives)
	for range failing {
		if n := leastLoaded(receivers, 0); n != nil {
			n.load++
		}
	}
	given := map[*node]int{}
	for {
		from, to := mostLoaded(nodes, given), leastLoaded(receivers, 0)
		if from == nil || to == nil || from.load-to.load < 2 || to.load >= most {
			return
		}
		from.load--
		given[from]++
		to.add()
		move(from, to)
	}
}

// mostLoaded returns nil if no node has an item left to give.
func mostLoaded(nodes []*node, given map[*node]int) (best *node) {
	for _, n := range nodes {
		if (best == nil || n.load >= best.load) && given[n] < len(n.movable) {
			best = n
		}
	}
	return best
}

// release returns the items that a node gives away: those that have run for the shortest time.
func (p *stickyPlan) release(n *node, count int) []string {
	if count == 0 {
		return nil
	}
	slices.SortStableFunc(n.movable, func(a, b string) int { return cmp.Compare(p.owners[b].token, p.owners[a].token) })
	if n.ID == p.self.ID {
		for _, item := range n.movable[:count] {
			p.claims[item] = none
		}
	}
	return n.movable[:count]
}
