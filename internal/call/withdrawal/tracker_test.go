package withdrawal

import (
	"cmp"
	"context"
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
			tracker.begin(key)
		}
		for i, outcome := range c.ends {
			if got, want := tracker.end(key, outcome), c.withdraw && i == len(c.ends)-1; got != want {
				t.Errorf("%v: call %d withdraws: %t, want %t", c.ends, i, got, want)
			}
		}
		if len(tracker.calls) != tracker.Withdrawals() {
			t.Errorf("%v: the calls are not forgotten", c.ends)
		}
	}
}

func TestKeyIsRefusedWhileItIsWithdrawn(t *testing.T) {
	var tracker Tracker
	key := Key{"lock", "client", "request"}
	tracker.begin(key)
	tracker.end(key, Cancelled)
	if tracker.begin(key) != 0 || tracker.begin(Key{"lock", "client", "other"}) == 0 {
		t.Error("the withdrawal must refuse its own key, and no other")
	}
	tracker.Done(key)
	if tracker.begin(key) == 0 || tracker.Withdrawals() != 0 {
		t.Error("the withdrawal is not forgotten")
	}
}

func TestOnlyTheLastUnreleasedGrantsAreSpared(t *testing.T) {
	var tracker Tracker
	keyOf := func(token int) Key { return Key{"lock", "client", strconv.Itoa(token)} }
	spared := func(token int) bool { return tracker.spares(&Call{Key: keyOf(token)}) }
	const last = 2*keptGrants + 1
	asker := tracker.askerOf(keyOf(1))
	for token := 1; token <= last; token++ {
		if got := tracker.askerOf(keyOf(token)); got != asker {
			t.Fatalf("the asker has changed at grant %d, though none is forgotten", token)
		}
		tracker.told(keyOf(token), int64(token))
	}
	if now := tracker.askerOf(keyOf(1)); now == asker || now == 0 {
		t.Errorf("a withdrawal with the asker %d can end the forgotten grant 1", now)
	}
	if oldest := last - keptGrants + 1; spared(1) || !spared(oldest) {
		t.Errorf("grant 1 is spared: %t; grant %d: %t", spared(1), oldest, spared(oldest))
	}
	if tracker.Releasing("lock", "client", last-1); spared(last - 1) {
		t.Error("a released grant is spared")
	}
	tracker.told(keyOf(last), last+1)
	if tracker.Releasing("lock", "client", last); !spared(last) {
		t.Error("the release of an expired grant counts for the next grant of its request")
	}
}

// The table ends a grant only for the asker of its Acquire.
func TestCallKeepsItsAskerWhileOtherGrantsAreForgotten(t *testing.T) {
	var tracker Tracker
	waits, holds := Key{"lock", "client", "waits"}, Key{"lock", "client", "holds"}
	tracker.told(holds, 1)
	tracker.begin(waits)
	tracker.begin(holds)
	asker := tracker.askerOf(waits)
	for i := range 2 * keptGrants {
		tracker.told(Key{strconv.Itoa(i), "client", "r"}, 2)
	}
	for key, want := range map[Key]bool{waits: true, holds: false} {
		tracker.end(key, Cancelled)
		if ends := tracker.askerOf(key) == asker; ends != want {
			t.Errorf("the withdrawal of %q ends its grant: %t, want %t", key.Request, ends, want)
		}
	}
}

// A Request is abandoned during a call. The withdrawal must end any grant, whoever has asked.
func TestWithdrawalOfAGivenUpRequestHasNoAsker(t *testing.T) {
	var tracker Tracker
	key, askers := Key{"l", "c", "r"}, []uint64{}
	tracker.begin(key)
	tracker.begin(key)
	tracker.end(key, givenUp)
	tracker.Withdraw = func(_ context.Context, _ Key, asker uint64) { askers = append(askers, asker) }
	tracker.Finish(&Call{Key: key})
	if len(askers) != 1 || askers[0] != 0 {
		t.Errorf("the withdrawals have the askers %v, want [0]", askers)
	}
}

// askerOf is the number of the next call or withdrawal of a key.
func (t *Tracker) askerOf(key Key) uint64 { return cmp.Or(t.calls[key].asker, t.newestAsker()) }
