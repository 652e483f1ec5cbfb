package inflight

import (
	"runtime"
	"sync"
	"testing"
)

func TestCounterIsBusyUntilTheLastFollowUp(t *testing.T) {
	c := NewCounter()
	if !c.Begin() || !c.Close() {
		t.Fatal("a new counter is closed")
	}
	if c.Close() || c.Begin() || !c.Join() {
		t.Fatal("after Close, only a follow-up may begin")
	}
	if c.End(); c.Busy.Err() != nil {
		t.Error("it has not waited for the follow-up")
	}
	if c.End(); c.Busy.Err() == nil || c.Join() {
		t.Error("it goes on after the last call")
	}
}

func TestCounterClosesDuringCalls(t *testing.T) {
	for callers := range 20 {
		c := NewCounter()
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				for ; c.Begin(); c.End() {
					if runtime.Gosched(); c.Busy.Err() != nil {
						t.Error("it is not busy during a call")
					}
				}
			})
		}
		runtime.Gosched()
		c.Close()
		if all.Wait(); c.Busy.Err() == nil {
			t.Fatal("it is busy without a call")
		}
	}
}
