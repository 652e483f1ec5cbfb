package overview_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

var countdown = regexp.MustCompile(`takes over in (\w+)`)

// countdownIn is 0 for a text without one.
func countdownIn(text string) (left time.Duration) {
	if found := countdown.FindStringSubmatch(text); found != nil {
		left, _ = time.ParseDuration(found[1]) // it is 0 after an error
	}
	return left
}

// A young survivor has counted down once before, when it first read the arbiter's record.
func TestLostQuorumHasOneSteadyCountdown(t *testing.T) {
	inDeployment(t, 2, func(t *testing.T, d *testcluster.Deployment) {
		founders, survivor := d.Instances(), d.Start("")
		d.Settle()
		d.Kill(founders...)
		var last time.Duration
		for v := range overview.Follow(t.Context(), survivor.Client(), "") {
			left := countdownIn(v.Summary)
			if left == 0 && last == time.Second {
				return
			}
			if left == 0 && last == 0 {
				continue
			}
			isSteady := strings.HasPrefix(v.Summary, "Locks do not work anywhere") && left > 0 && (last == 0 || left <= last)
			rowAgrees := (countdownIn(fmt.Sprint(v.Members)) - left).Abs() <= time.Second // a member's report is kept for a moment
			if !isSteady || !rowAgrees || finds(v, "takes over in") {
				t.Fatalf("after %v: %s: %v %v", last, v.Summary, v.Members, v.Findings)
			}
			last = left
		}
	})
}
