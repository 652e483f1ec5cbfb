package guard

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
)

// Watch lists everything again when the scope changes. An Authorize that builds its
// patterns from a map must not cause that.
func TestScopeChangesOnlyWithWhatMayBeSeen(t *testing.T) {
	before := scopeOf(&access.Rights{Look: []string{"a", "b"}})
	for _, c := range []struct {
		rights access.Rights
		same   bool
	}{
		{access.Rights{Look: []string{"b", "a"}}, true},
		{access.Rights{Look: []string{"b"}, Force: []string{"a"}}, true},
		{access.Rights{Look: []string{"a", "b"}, Lock: []string{"c"}}, true},
		{access.Rights{Look: []string{"ab"}}, false},
		{access.Rights{Look: []string{"a", "b"}, Force: []string{"c"}}, false},
		{access.Rights{Look: []string{"*"}}, false},
	} {
		if same := scopeOf(&c.rights) == before; same != c.same {
			t.Errorf("%+v: the scope is the same: %t, want %t", c.rights, same, c.same)
		}
	}
}

func TestNamesOfOwners(t *testing.T) {
	billing := &caller{identity: "billing"}
	for owner, shown := range map[string]string{
		"billing::web": "web", "billing:::web": ":web", "billing::ops::web": "billing::ops::web", "billing::::web": "billing::::web",
		"ops::web": "ops::web", "billing2::web": "billing2::web", "web": "::web", "::web": "::::web", "": "", "billing::": "billing::",
	} {
		if got, back := billing.displayOwner(owner), billing.resolve(shown); got != shown || back != owner {
			t.Errorf("%q is shown as %q, and %q resolves to %q", owner, got, shown, back)
		}
	}
	for id, valid := range map[string]bool{"": false, "a\n": false, strings.Repeat("a", 247): true, strings.Repeat("a", 248): false} {
		if _, err := billing.storedOwner(id); errors.Is(err, client.ErrInvalidArgument) == valid {
			t.Errorf("a ClientID of %d bytes: %v", len(id), err)
		}
	}
}

func TestHoldersOfASharedLock(t *testing.T) {
	billing := &caller{identity: "billing"}
	for want, rights := range map[string]*access.Rights{"3: ops::a b ::c": {Look: []string{"*"}}, "0: b": {}} {
		info := billing.describe(rights, &client.LockInfo{
			LockID: "l", OwnerID: "ops::a", HolderCount: 3,
			Holders: []*client.HolderInfo{{ClientID: "ops::a"}, {ClientID: "billing::b"}, {ClientID: "c"}},
		})
		got := fmt.Sprint(info.HolderCount, ":")
		for _, h := range info.Holders {
			got += " " + h.ClientID
		}
		if got != want {
			t.Errorf("with %+v it sees %q, want %q", rights, got, want)
		}
	}
}

func TestEveryViewerSeesTheWarningOfAHealthMessage(t *testing.T) {
	all := client.HealthStatus{Message: "serving; x", Warning: "x"}
	if got := visibleHealth(nil, &all); *got != all {
		t.Errorf("%+v", got)
	}
}

func TestEveryViewerSeesATransitionButNoOtherCondition(t *testing.T) {
	all := &client.Conditions{Transition: "leaving", TakeoverIn: 5, TwoClusters: "x", PendingChange: "x", ArbiterFailure: "x", PlannedChange: "x", MandateLeft: 1, Paired: true}
	got := visibleHealth(nil, &client.HealthStatus{Conditions: all}).Conditions
	if got == nil || *got != (client.Conditions{Transition: "leaving", TakeoverIn: 5}) {
		t.Errorf("%+v", got)
	}
}
