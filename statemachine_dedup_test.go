package raftlock

import (
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
)

func TestMemoryForgetsTheEarliest(t *testing.T) {
	m := newFinishedRequests()
	id := func(i int) command.Caller { return command.Caller{Client: "client", Request: fmt.Sprint(i)} }
	add := func(lock string, id command.Caller, end command.Time) {
		m.add(finishedRequest{end: end, lock: lock, id: id})
	}
	has := func(lock string, id command.Caller) bool { _, ok := m.find(lock, id); return ok }
	for i := range maxFinishedRequests {
		add("L", id(i), command.Time(10+i))
	}
	// Among equal ends the smallest (lock, client, request) goes first: here
	// the new one itself, as lock K comes before L and its end is the first.
	add("K", id(0), 10)
	if has("K", id(0)) || !has("L", id(0)) || m.len() != maxFinishedRequests {
		t.Fatalf("remembers %d, K %v, L %v", m.len(), has("K", id(0)), has("L", id(0)))
	}
	// A request that is remembered already takes no place.
	add("L", id(0), 1_000_000)
	if m.len() != maxFinishedRequests || !has("L", id(1)) {
		t.Fatal("something was forgotten for nothing")
	}
	add("M", id(0), 1_000_000)
	if has("L", id(1)) || !has("L", id(0)) || !has("M", id(0)) {
		t.Fatal("the earliest end was kept")
	}
	m.forget(10 + maxFinishedRequests)
	if m.len() != 2 {
		t.Fatalf("remembers %d", m.len())
	}
	m.forget(1_000_000)
	if m.len() != 0 || m.sum != 0 || m.tree.Len() != 0 {
		t.Fatal("not empty")
	}
}

func TestMemoryCloneStandsStill(t *testing.T) {
	m := newFinishedRequests()
	for i := range 1000 {
		m.add(finishedRequest{end: command.Time(i), lock: "L", id: command.Caller{Client: "A", Request: fmt.Sprint(i)}})
	}
	c := m.tree.clone()
	m.forget(600)
	m.add(finishedRequest{end: 5000, lock: "L", id: command.Caller{Client: "A", Request: "999"}})
	n := 0
	c.Ascend(func(r finishedRequest) bool {
		if r.end != command.Time(n) || r.id.Request != fmt.Sprint(n) {
			t.Fatalf("request %d reads %v", n, r)
		}
		n++
		return true
	})
	if n != 1000 {
		t.Fatalf("%d requests", n)
	}
}
