package exit

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
)

func TestErrorNamesTheProgramOnce(t *testing.T) {
	var out strings.Builder
	Report(t.Context(), raftlock.ErrRemoved, "raftlock serve", true, &out)
	if out.String() != "raftlock: member was removed from the cluster\n" {
		t.Errorf("it prints %q", &out)
	}
}
