package peers

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/storage"
)

// A stranger at the address of a member that is down chooses a part of the dial's error.
// That text goes into the status. gRPC cannot send it unless it is UTF-8, and terminals obey it.
func TestStrangerCannotSpoilTheStatus(t *testing.T) {
	for name, c := range map[string]struct{ said, want string }{
		"no UTF-8":           {"a\xffb", "a\uFFFDb"},
		"control characters": {"a\x1b[2J\nb", "a [2J b"},
		"long":               {strings.Repeat("é", 2*maxLine), strings.Repeat("é", maxLine)},
	} {
		t.Run(name, func(t *testing.T) {
			n := startMember(t, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) { return nil, errors.New(c.said) })
			n.addN2(t)
			if _, err := n.peers.AskForReport(t.Context(), "n2"); err == nil || err.Error() != c.want {
				t.Errorf("the status says %.40q", err)
			}
			if got := new(missing).note("n2", "there", errors.New(c.said)); !strings.HasSuffix(got, ": "+c.want+")") {
				t.Errorf("the health of a first start says %.80q", got)
			}
		})
	}
}
