package group

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

type logging struct {
	client.RaftLockClient
	logger *slog.Logger
}

func (c logging) Logger() *slog.Logger { return c.logger }

func TestLogHasOneLineForEachRebalance(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		var text strings.Builder
		stopA := f.spread(logging{f.Client(), slog.New(slog.NewTextHandler(&text, nil))}, "a", sixty[:6], placement)
		time.Sleep(2 * stickyDelay)
		stopB := f.spread(f.Client(), "b", sixty[:6], placement)
		time.Sleep(2 * stickyDelay)
		stopB()
		time.Sleep(5 * time.Second)
		stopA()
		lines := slices.Collect(strings.Lines(text.String()))
		for i, want := range [][2]string{{"a joined", "started=6 moved_away=0"}, {"b ", "started=0 moved_away=3"}, {"b left", "started=3 moved_away=0"}} {
			if len(lines) != 3 || !strings.Contains(lines[i], "reason=\""+want[0]) || !strings.Contains(lines[i], want[1]) {
				f.Fatalf("want %q in line %d of 3:\n%s", want, i+1, &text)
			}
		}
	})
}

func TestReasonTellsARecoveryFromAFailure(t *testing.T) {
	steady := grouprecord.Holder{ID: "a", List: "l", Health: grouprecord.Healthy, Sticky: grouprecord.Steady}
	young, failing, unhealthy := steady, steady, steady
	young.Sticky, failing.Failing, unhealthy.Health = grouprecord.Young, "x", grouprecord.Unhealthy
	for _, c := range []struct {
		was, is grouprecord.Holder
		want    string
	}{
		{steady, steady, ""},
		{steady, young, "a restarted"},
		{steady, unhealthy, "a is unhealthy"},
		{unhealthy, steady, "a is tried again"},
		{failing, steady, "a is tried again"},
	} {
		if got := describeChange(c.was, c.is); got != c.want {
			t.Errorf("from %+v to %+v: %q, want %q", c.was, c.is, got, c.want)
		}
	}
}
