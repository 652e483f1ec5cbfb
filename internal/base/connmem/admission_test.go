package connmem

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReserveIsKeptForThoseWhoTakeLittle(t *testing.T) {
	budget := newBudget(400*callCost, nil)
	connect := func(caller string, calls int64) Conn {
		s := new(script)
		c := budget.Watch(s, s, caller)
		c.CountCalls(calls)
		return c
	}
	modest := connect("modest", 10)
	var eager Conn
	for range 100 {
		eager = connect("eager", 3)
	}
	if eager.HasRoom() || !modest.HasRoom() {
		t.Errorf("the eager caller has room: %v; the modest one: %v", eager.HasRoom(), modest.HasRoom())
	}
	if modest.CountCalls(-10); !eager.HasRoom() {
		t.Error("there is no room after calls have ended")
	}
}

func TestReaderWaitsOnlyWhileItIsAheadOfTheAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script)
		c := newBudget(400*callCost, nil).watch(s, s, "eager", 0)
		c.CountCalls(350)
		for id := range uint32(paceCalls + 1) {
			c.calls[id] = new(call)
		}
		for _, want := range []time.Duration{paceLimit, 0} {
			begun := time.Now()
			if n := len(c.pace(make([]byte, WriteBuffer))); n != smallRead || time.Since(begun) != want {
				t.Errorf("it reads %d bytes after %v, want %d after %v", n, time.Since(begun), smallRead, want)
			}
		}
	})
}
