package withdrawal

import (
	"strconv"
	"testing"
)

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

func TestOnlyTheLastUnreleasedGrantsAreSpared(t *testing.T) {
	var tracker Tracker
	keyOf := func(token int) Key { return Key{"lock", "client", strconv.Itoa(token)} }
	spared := func(token int) bool { return tracker.Spare(t.Context(), keyOf(token), 1, Cancelled) == Failed }
	const last = 2*keptGrants + 1
	asker := tracker.Asker(t.Context(), keyOf(1))
	for token := 1; token <= last; token++ {
		if got := tracker.Asker(t.Context(), keyOf(token)); got != asker {
			t.Fatalf("the asker has changed at grant %d, though none is forgotten", token)
		}
		tracker.Told(t.Context(), keyOf(token), int64(token))
	}
	if now := tracker.Asker(t.Context(), keyOf(1)); now == asker || now == 0 {
		t.Errorf("a withdrawal with the asker %d can end the forgotten grant 1", now)
	}
	if oldest := last - keptGrants + 1; spared(1) || !spared(oldest) {
		t.Errorf("grant 1 is spared: %t; grant %d: %t", spared(1), oldest, spared(oldest))
	}
	if tracker.Releasing("lock", "client", last-1); spared(last - 1) {
		t.Error("a released grant is spared")
	}
	tracker.Told(t.Context(), keyOf(last), last+1)
	if tracker.Releasing("lock", "client", last); !spared(last) {
		t.Error("the release of an expired grant counts for the next grant of its request")
	}
}

// The table ends a grant only for the asker of its Acquire.
func TestCallKeepsItsAskerWhileOtherGrantsAreForgotten(t *testing.T) {
	var tracker Tracker
	waits, holds := Key{"lock", "client", "waits"}, Key{"lock", "client", "holds"}
	tracker.Told(t.Context(), holds, 1)
	tracker.Begin(waits)
	tracker.Begin(holds)
	asker := tracker.Asker(t.Context(), waits)
	for i := range 2 * keptGrants {
		tracker.Told(t.Context(), Key{strconv.Itoa(i), "client", "r"}, 2)
	}
	for key, want := range map[Key]bool{waits: true, holds: false} {
		tracker.End(key, Cancelled)
		if ends := tracker.Asker(t.Context(), key) == asker; ends != want {
			t.Errorf("the withdrawal of %q ends its grant: %t, want %t", key.Request, ends, want)
		}
	}
}

// A claim gives up while a call is under way. The withdrawal must end any grant, whoever has asked.
func TestWithdrawalOfAGivenUpRequestHasNoAsker(t *testing.T) {
	var tracker Tracker
	key, askers := Key{"l", "c", "r"}, []uint64{}
	tracker.Begin(key)
	tracker.Begin(key)
	tracker.End(key, givenUp)
	tracker.Finish(t.Context(), key, Failed, func(_ Key, asker uint64) { askers = append(askers, asker) })
	if len(askers) != 1 || askers[0] != 0 {
		t.Errorf("the withdrawals have the askers %v, want [0]", askers)
	}
}
