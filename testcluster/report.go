package testcluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// A reduction makes at most maxReruns. After minReruns, it starts none later than reduceFor, in real time.
const (
	minReruns, maxReruns = 3, 24
	reduceFor            = 20 * time.Second
)

func (e *exploration) report(t *testing.T, failed *trial) {
	t.Logf("testcluster: seed %d has failed.", failed.seed)
	if list := e.refused.String(); list != "" {
		t.Log("testcluster: " + list)
	}
	r := reduction{exploration: e, t: t, smallest: failed, begun: time.Now()}
	if failed.ran && len(failed.struck) > 0 {
		t.Log("testcluster: rerunning it with fewer faults. Each rerun that fails prints its errors.")
		r.reduce()
	}
	var verdict string
	switch n := len(r.smallest.struck); {
	case !failed.ran:
		verdict = "the service has not run"
	case n == 0:
		verdict = "the bug needs no fault: this run fails without any"
	case n < len(failed.struck):
		verdict = fmt.Sprintf("this run fails with only %d of the seed's %d faults", n, len(failed.struck))
	default:
		verdict = "no rerun with fewer faults has failed, so this is the first run"
	}
	events := &r.smallest.timeline
	if len(e.baselines) > 1 {
		verdict += ". It begins at " + events.start.UTC().Format(time.RFC3339)
	}
	t.Logf("testcluster: %s. Its timeline:\n%s\nRepeat it with this command. Add -artifacts to keep the whole timeline.\n%s",
		verdict, events.summary(), repeatCommand(t.Name()))
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "timeline.txt"), []byte(events.whole()), 0o600); err != nil {
		t.Logf("testcluster: save the timeline: %v", err)
	}
}

// reduction looks for a failing run with few faults.
type reduction struct {
	*exploration
	t        *testing.T
	smallest *trial
	begun    time.Time
	reruns   int
}

// reduce tries no fault, then the likeliest faults alone, and then leaves out ever smaller parts.
func (r *reduction) reduce() {
	if r.fails(nil) || len(r.smallest.struck) == 1 {
		return
	}
	faults := slices.Clone(r.smallest.struck)
	slices.SortStableFunc(faults, func(a, b *injection) int { return cmp.Compare(b.effect, a.effect) })
	for _, f := range faults[:min(len(faults), maxReruns/3)] {
		if r.fails([]*injection{f}) {
			return
		}
	}
	for size := len(faults) / 2; size > 0; size /= 2 {
		for i := 0; i+size <= len(r.smallest.struck) && size < len(r.smallest.struck); {
			if !r.fails(slices.Delete(slices.Clone(r.smallest.struck), i, i+size)) {
				i += size
			}
		}
	}
}

// fails reruns the seed with these faults, unless the budget is spent. A failure of the test's setup does not count.
func (r *reduction) fails(script []*injection) bool {
	if r.reruns >= r.cfg.reruns || r.reruns >= minReruns && time.Since(r.begun) > reduceFor {
		return false
	}
	r.reruns++
	rerun := &trial{kind: replayTrial, seed: r.smallest.seed, script: script, baseline: r.smallest.baseline, debt: r.smallest.debt}
	if r.run(r.t, rerun); rerun.passed || !rerun.ran {
		return false
	}
	r.smallest = rerun
	return true
}

// repeatCommand runs one subtest until it fails: the order of goroutines differs between runs.
func repeatCommand(test string) string {
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasSuffix(info.Path, ".test") {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	pattern := strings.NewReplacer("/", "$/^", "'", `'\''`).Replace(regexp.QuoteMeta(test))
	return fmt.Sprintf("go test %s -run '^%s$' -count 10 -failfast", pkg, pattern)
}
