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
	// Paces names the shape that this one repeats with pace.Handler, or with pace.Wait after the query, or both.
	Paces         string
	Handler, Wait bool

	// By the roles at the start.
	idleLeader    bool
	idleFollowers int
	fault         fault // may be ""

	commit string // of the instances; "" is this program
}

func shapes() []shape {
	all := []shape{
		{Name: "redis", Role: viaRedis},
		{Name: "remote", Role: remote},
		{Name: "followers", idleLeader: true},
		{Name: "leader", idleFollowers: 2},
	}
	for _, s := range []shape{
		{Name: "all"},
		{Name: "2000", Requests: 2000, Phases: 4},
		{Name: "long", Requests: 50, Work: 100 * time.Millisecond},
		{Name: "query", Query: 200 * time.Millisecond},
		{Name: "2-workers", Workers: 2},
		{Name: "32-workers", Requests: 20, Workers: 32},
	} {
		paced := s
		paced.Name, paced.Paces, paced.Handler = s.Name+"-paced", s.Name, true
		if all = append(all, s, paced); s.Query > 0 {
			both, wait := paced, paced
			both.Name, both.Wait = s.Name+"-both", true
			wait.Name, wait.Wait, wait.Handler = s.Name+"-wait", true, false
			all = append(all, both, wait)
		}
	}
	for _, f := range []fault{hangs, dies, closes} {
		all = append(all,
			shape{Name: string(f) + "-none", fault: f, idleLeader: true, idleFollowers: 2},
			shape{Name: string(f) + "-one", fault: f, idleLeader: true, idleFollowers: 1, Requests: 160},
			shape{Name: string(f) + "-all", fault: f})
	}
	for i := range all {
		s := &all[i]
		s.Role, s.Requests = cmp.Or(s.Role, embedded), cmp.Or(s.Requests, 200)
		s.Work, s.Phases = cmp.Or(s.Work, 5*time.Millisecond), cmp.Or(s.Phases, 1)
	}
	return all
}

// isBusy reports whether an instance gets the spike. The followers just before the leader are the idle ones.
func (s shape) isBusy(instance, leader int) bool {
	if instance == leader {
		return !s.idleLeader
	}
	return (leader-instance+instances)%instances > s.idleFollowers
}

// counts reports whether the table shows an instance. The leader does not count if it has a fault, or
// is busy alone. Beside an idle follower, a busy one does not.
func (s shape) counts(instance, leader int) bool {
	if instance == leader && s.fault != "" {
		return false
	}
	return s.idleFollowers == 0 || !s.isBusy(instance, leader)
}

// key names a row.
func (s shape) key(name string) string { return strings.TrimSuffix(name+" @"+s.commit, " @") }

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
