package stores_test

import (
	"fmt"
	"time"
)

// leaderRows measure the time without a leader, for client.Lead without options.
var leaderRows = []healingRow{
	{"the leader of 1 restarts in its place", false, func(f *fleet) { killLeader(f, 1, true, 4*time.Second) }},
	{"the leader of 3 restarts in its place", false, func(f *fleet) { killLeader(f, 3, true, 4*time.Second) }},
	{"the leader of 5 restarts in its place", false, func(f *fleet) { killLeader(f, 5, true, 4*time.Second) }},
	{"the leader of 3 is killed for good", false, func(f *fleet) { killLeader(f, 3, false, 10*time.Second) }},
	{"the leader of 2 is killed for good", false, func(f *fleet) { killLeader(f, 2, false, 17*time.Second) }},
}

// killLeader lets a non-member lead if there is one. Otherwise it takes the cluster's own leader, whose death costs most.
func killLeader(f *fleet, instances int, restarts bool, limit time.Duration) {
	machines := map[*pod]*machine{}
	for range instances {
		m := f.newMachine(newHost(f.t))
		machines[m.start()] = m
	}
	leader := f.settle()[0]
	if instances > 1 {
		leader = f.awaitTolerance()[0]
	}
	for p := range machines {
		if f.status(p).subject == "client" {
			leader = p
		}
	}
	leader.tell("lead plainly")
	f.awaitEvent(time.Time{}, leader.name, "holds", "leader")
	for p := range machines {
		if p != leader {
			p.tell("lead plainly")
		}
	}
	f.awaitEvent(time.Now().Add(3*time.Second), leader.name, "holds", "leader")

	killed := time.Now()
	f.kill(leader)
	dead := time.Now()
	if restarts {
		machines[leader].start().tell("lead plainly")
	}
	next := f.awaitEvent(dead, "", "holds", "leader")
	f.report(fmt.Sprint("the leader of ", instances, " is killed: its successor works"), next.at.Sub(killed), limit)
}
