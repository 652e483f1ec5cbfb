package guard

import (
	"testing"

	"github.com/raftlock/raftlock/access"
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
