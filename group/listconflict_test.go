package group

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

func TestTwoListsUnderOneNameAreLoggedOnce(t *testing.T) {
	t.Parallel()
	inCluster(t, func(f *fixture) {
		var text testlog.Buffer
		f.spread(logging{f.Client(), slog.New(slog.NewTextHandler(&text, nil))}, "a", sixty[:1], WithTTL(time.Hour))
		f.spread(f.Client(), "b", sixty[1:3], WithTTL(time.Hour))
		for _, want := range []int{0, 1} {
			if time.Sleep(40 * time.Minute); strings.Count(text.String(), "items=1 other_instance=b other_items=2") != want {
				f.Errorf("want %d warnings:\n%s", want, &text)
			}
		}
	})
}

func TestListsThatComeAndGoAreNoConflict(t *testing.T) {
	for name, others := range map[string][]string{
		"rollouts and rollbacks":     {"new", "new", "own", "new", "new", "own"},
		"a list that keeps changing": {"1", "2", "3", "4", "5"},
		"an instance without a list": {"", "", "", "", ""},
	} {
		var c listConflict
		for i, list := range others {
			v := view{instances: []grouprecord.Holder{{ID: "a", List: "own"}, {ID: "b", List: list}}}
			if _, warn := c.update(v, "own", time.Unix(int64(i)*50*60, 0)); warn {
				t.Errorf("%s: a warning at step %d", name, i)
			}
		}
	}
}
