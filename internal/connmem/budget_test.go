package connmem

import (
	"strconv"
	"testing"
	"time"
)

// timeToMakeRoom fills a budget with the connections of some callers, and times one more call.
func timeToMakeRoom(connections, callers int) time.Duration {
	budget := newBudget(int64(connections)*callCost, nil)
	for i := range connections {
		s := new(script)
		budget.Watch(s, s, strconv.Itoa(i%callers)).CountCalls(1)
	}
	s := new(script)
	last, begun := budget.Watch(s, s, "billing"), time.Now()
	last.CountCalls(1)
	return time.Since(begun)
}

// Other clients wait while the budget makes room.
func TestManyCallersDoNotSlowDownMakingRoom(t *testing.T) {
	const connections = 20_000
	one, many := time.Hour, time.Hour
	for range 5 { // the best times count: the machine may be busy
		one, many = min(one, timeToMakeRoom(connections, 1)), min(many, timeToMakeRoom(connections, connections))
	}
	if many > 20*one {
		t.Errorf("making room takes %v among many callers, and %v with one", many, one)
	}
}
