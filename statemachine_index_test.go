package raftlock

import (
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func applyAt(tab *table, now command.Time, commands ...command.Command) {
	tab.apply(&command.Entry{Format: command.NewestFormat, Stamp: now, Commands: commands, Bounds: command.Bounds{Locks: 10_000, Bytes: 1 << 30, Waiters: 10, LockWaiters: 10}})
}

func TestListingsOfWorkVisitNoOtherLocks(t *testing.T) {
	const job, item = "report:job:0123456789abcdef:done", "shop:group:item:1"
	tab, leads := newTable(), command.Metadata{{Key: input.LeadKey, Value: "true"}}
	take := func(lock, request string, m command.Metadata, share command.Share) {
		applyAt(tab, 1, command.Command{Kind: command.Acquire, Lock: lock, Client: "A", Request: request, TTL: 10 * second, Metadata: m, Share: share})
	}
	for i := range 100 {
		take(fmt.Sprint("app:job:", i), "r", nil, command.Share{})
		take(fmt.Sprint("order/", i, input.DoneSuffix), "r", nil, command.Share{})
	}
	take(job, "r", nil, command.Share{})
	take(item, "r", nil, command.Share{})
	take("elected", "r", leads, command.Share{})
	take("shared", "first", nil, command.Share{Weight: 1, Limit: 2})
	take("shared", "second", leads, command.Share{Weight: 1, Limit: 2})

	before := tab.View()
	reloaded := tab.Recovered(0, fsm.Intact, func(string, string, command.Metadata) bool { return false }).View()
	applyAt(tab, 1+command.Time(10*second))
	applyAt(tab, 1+command.Time(10*second+freeLockRetention))
	if n := tab.work.names.Len(); n != 0 {
		t.Errorf("the index keeps %d dropped locks", n)
	}
	for _, c := range []struct {
		filter fsm.Filter
		first  string
		total  int
	}{
		{fsm.Filter{ID: jobrecord.Filter("*").LockIDPattern}, job, 1},
		{fsm.Filter{ID: grouprecord.Filter("*").LockIDPattern}, item, 1},
		{fsm.Filter{ID: "*", Metadata: leads}, "elected", 2},
		{fsm.Filter{}, "app:job:0", 204},
	} {
		for _, view := range []fsm.View{before, reloaded} {
			visits := 0
			c.filter.OnlyHeld = true
			page := view.List(&fsm.Query{Filter: c.filter, Limit: 1, GivenUp: func() bool { visits++; return false }})
			if ids(&page) != c.first || page.Total != c.total || visits > 5 {
				t.Errorf("%+v lists %q of %d in %d visits, want %q of %d", c.filter, ids(&page), page.Total, visits, c.first, c.total)
			}
		}
	}
}

func TestCountOfHeldLocksLeavesOutOverdueGrants(t *testing.T) {
	tab := newTable()
	for i := range maxExpiriesPerEntry + 5 {
		applyAt(tab, 1, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "A", TTL: second})
	}
	applyAt(tab, command.Time(2*second))
	if page := tab.View().List(&fsm.Query{Filter: fsm.Filter{OnlyHeld: true}}); page.Total != 0 || tab.HeldCount() != 5 {
		t.Errorf("the listing counts %d of %d overdue grants", page.Total, tab.HeldCount())
	}
}
