package connmem

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
)

// The next to go is always the largest connection of the caller that takes most by then.
func TestOrderInWhichConnectionsGo(t *testing.T) {
	budget := newBudget(maxBudget, nil)
	for caller, calls := range map[string][]int64{"a": {400, 500, 100}, "b": {700}, "c": {200, 250}} {
		for _, n := range calls {
			s := new(script)
			budget.Watch(s, s, caller).CountCalls(n)
		}
	}
	shares, _ := budget.ranking()
	var order []string
	for _, s := range shares {
		order = append(order, fmt.Sprint(s.conn.caller, s.cost/callCost))
	}
	if want := []string{"a500", "b700", "a400", "c250", "c200", "a100"}; !slices.Equal(order, want) {
		t.Errorf("the order is %v, want %v", order, want)
	}
}

// Other clients wait while the budget makes room. That should not take longer among many callers.
func BenchmarkMakeRoom(b *testing.B) {
	const connections = 20_000
	for _, callers := range []int{1, connections} {
		b.Run(fmt.Sprint(callers, "_callers"), func(b *testing.B) {
			for b.Loop() {
				budget := newBudget(connections*callCost, nil)
				for i := range connections + 1 {
					s := new(script)
					budget.Watch(s, s, strconv.Itoa(i%callers)).CountCalls(1)
				}
			}
		})
	}
}
