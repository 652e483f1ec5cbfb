package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// role says where a process gets its locks.
type role string

const (
	embedded role = "embedded"
	remote   role = "remote" // from three idle processes with the role member
	member   role = "member"
	viaRedis role = "redis"
)

// shape is one kind of spike.
type shape struct {
	Name     string
	Role     role          // embedded by default
	Requests int           // concurrent, at each busy instance; 200 by default
	Work     time.Duration // in each request; 5 ms by default
	Phases   int           // parts of that work, with 2 ms of I/O between them
	Query    time.Duration // of I/O before that work
	Workers  int           // goroutines that compute all the time, without pace
	// Paces names the shape that this one repeats with pace.Handler.
	Paces string

	idleLeader, idleFollowers bool // by the roles at the start
	killLeader                bool // after a quarter of the spike
}

func shapes() []shape {
	all := []shape{
		{Name: "redis", Role: viaRedis},
		{Name: "remote", Role: remote},
		{Name: "followers", idleLeader: true},
		{Name: "leader", idleFollowers: true},
		{Name: "kill", killLeader: true},
	}
	for _, s := range []shape{
		{Name: "all"},
		{Name: "2000", Requests: 2000, Phases: 4},
		{Name: "long", Requests: 50, Work: 100 * time.Millisecond},
		{Name: "query", Query: 50 * time.Millisecond},
		{Name: "2-workers", Workers: 2},
		{Name: "32-workers", Requests: 20, Workers: 32},
	} {
		paced := s
		paced.Name, paced.Paces = s.Name+"-paced", s.Name
		all = append(all, s, paced)
	}
	for i := range all {
		s := &all[i]
		s.Role, s.Requests = cmp.Or(s.Role, embedded), cmp.Or(s.Requests, 200)
		s.Work, s.Phases = cmp.Or(s.Work, 5*time.Millisecond), cmp.Or(s.Phases, 1)
	}
	return all
}

func shapeNames() string {
	var names []string
	for _, s := range shapes() {
		names = append(names, s.Name)
	}
	return strings.Join(names, ",")
}

func chooseShapes(list string) (chosen []shape, err error) {
	all := shapes()
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(s shape) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("-shapes: %q is none of %s", name, shapeNames())
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
