package withdrawal

import "testing"

func TestOnlyTheLastCallWithdraws(t *testing.T) {
	for _, c := range []struct {
		ends     []Outcome
		withdraw bool
	}{
		{[]Outcome{Cancelled}, true},
		{[]Outcome{Failed}, false},
		{[]Outcome{Cancelled, Cancelled}, true},
		{[]Outcome{Cancelled, Failed}, true},
		{[]Outcome{Cancelled, Granted}, false},
		{[]Outcome{Granted, Failed, Cancelled}, false},
	} {
		var tracker Tracker
		key := Key{"lock", "client", "request"}
		for range c.ends {
			tracker.Begin(key)
		}
		for i, outcome := range c.ends {
			if got, want := tracker.End(key, outcome), c.withdraw && i == len(c.ends)-1; got != want {
				t.Errorf("%v: call %d withdraws: %t, want %t", c.ends, i, got, want)
			}
		}
		if len(tracker.calls) != 0 {
			t.Errorf("%v: the calls are not forgotten", c.ends)
		}
	}
}

func TestKeyIsRefusedWhileItIsWithdrawn(t *testing.T) {
	var tracker Tracker
	key := Key{"lock", "client", "request"}
	tracker.Begin(key)
	tracker.End(key, Cancelled)
	if tracker.Begin(key) || !tracker.Begin(Key{"lock", "client", "other"}) {
		t.Error("the withdrawal must refuse its own key, and no other")
	}
	tracker.Done(key)
	if !tracker.Begin(key) || tracker.Withdrawals() != 0 {
		t.Error("the withdrawal is not forgotten")
	}
}
