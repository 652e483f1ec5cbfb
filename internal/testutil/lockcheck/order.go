package lockcheck

import (
	"fmt"
	"slices"
)

// Nesting is a wait without a time limit for one lock, inside another.
type Nesting struct {
	Outer, Inner *Grant
	Held         []*Grant // all that the process has had meanwhile
}

// Order finds two locks that are nested in both orders. The zero value is ready for use.
type Order struct {
	seen map[[2]string][]Nesting // by the names of the outer and the inner lock
}

// Add returns an error if n can deadlock with an earlier nesting.
func (o *Order) Add(n Nesting) error {
	if n.Outer.Name == n.Inner.Name {
		return nil
	}
	for _, other := range o.seen[[2]string{n.Inner.Name, n.Outer.Name}] {
		blockEachOther := n.Inner.excludes(other.Outer) && other.Inner.excludes(n.Outer)
		if blockEachOther && !anyExcludes(n.Held, other.Held) {
			return fmt.Errorf("two locks are nested in both orders, which can deadlock:\n\t%v inside %v\n\t%v inside %v\n"+
				"Take them in one order or with client.And, or limit the inner wait with client.WithWait",
				other.Inner, other.Outer, n.Inner, n.Outer)
		}
	}
	if o.seen == nil {
		o.seen = map[[2]string][]Nesting{}
	}
	names := [2]string{n.Outer.Name, n.Inner.Name}
	if !slices.ContainsFunc(o.seen[names], n.repeats) {
		o.seen[names] = append(o.seen[names], n)
	}
	return nil
}

func (n Nesting) repeats(other Nesting) bool {
	same := func(a, b *Grant) bool { return a.Name == b.Name && a.Share == b.Share }
	return same(n.Outer, other.Outer) && same(n.Inner, other.Inner) && slices.EqualFunc(n.Held, other.Held, same)
}
