package peers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

func TestOnlyASilentMemberLosesItsPlace(t *testing.T) {
	for want, change := range map[string]func(*replica.Contacts){
		"<nil>":          func(*replica.Contacts) {},
		"leader decides": func(c *replica.Contacts) { c.Leads = false },
		"may still run":  func(c *replica.Contacts) { c.Heard[1] = true },
		"old data":       func(c *replica.Contacts) { c.Settled = false },
		"catch up first": func(c *replica.Contacts) { c.Roster.Members[1].Voter = false },
		"just changed":   func(c *replica.Contacts) { c.Roster.Members[0].Incarnation = 9 },
	} {
		seen := replica.Contacts{Leads: true, Settled: true, Heard: map[uint64]bool{2: true}, Roster: &membership.Roster{Members: []membership.Member{
			{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
		}}}
		change(&seen)
		_, err := lostPlace(seen, &startup.Hello{Identity: storage.Identity{Name: "n1", Incarnation: 9}}, nil)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
