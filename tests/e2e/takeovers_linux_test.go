package e2e

import (
	"bytes"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/history"
)

var takeoverLine = regexp.MustCompile(`^time=(\S+) .*msg=takeover .*reason=("[^"]*"|\S+) .*may_have_lost=(.*)`)

type takeover struct {
	at     bootTime
	reason string
	lossy  bool // it has reported that it may have lost something
}

// takeoverLog finds the takeovers in the audit records of a member's log.
type takeoverLog struct {
	mu    sync.Mutex
	line  []byte // its beginning, until it is whole
	found []takeover
}

func (l *takeoverLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.line = append(l.line, p...); ; {
		line, rest, whole := bytes.Cut(l.line, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		if match := takeoverLine.FindSubmatch(line); match != nil {
			at, err := time.Parse(time.RFC3339, string(match[1]))
			if err != nil {
				return 0, err
			}
			l.found = append(l.found, takeover{bootNow() - bootTime(time.Since(at)), string(match[2]), string(match[3]) != `""`})
		}
		l.line = rest
	}
}

// judgeWithTakeovers applies all rules. A takeover that says so may have lost changes, including
// grants. It must not give their locks to other holders, or let tokens fall.
func (a *arena) judgeWithTakeovers(h *history.History) {
	var lossy []time.Duration
	reasons := map[string]int{}
	for _, s := range a.servers { // they have ended
		for _, t := range s.takeovers.found {
			if reasons[t.reason]++; t.lossy {
				lossy = append(lossy, t.at.Sub(a.base))
			}
		}
	}
	if a.struck[allDisksLost] > len(lossy) {
		a.t.Errorf("all disks were lost %d times, but only %d takeovers have reported a loss", a.struck[allDisksLost], len(lossy))
	}
	report := h.Check(history.Bounds{})
	a.t.Logf("takeovers: %v; comparisons: %v; violations before excuses: %v", reasons, report.Compared, report.Broken)
	for rule, broken := range report.Broken {
		violations := slices.DeleteFunc(slices.Clone(report.Violations), func(v history.Violation) bool { return v.Rule != rule })
		if len(violations) < broken {
			a.t.Errorf("%s: the report lists only %d of %d violations, so the others cannot be excused", rule, len(violations), broken)
		}
		for _, v := range violations {
			first, second := h.Ops[v.First].To, h.Ops[v.Second].To
			isBetween := func(at time.Duration) bool { return min(first, second) < at && at <= max(first, second) }
			if rule != history.NoStaleRead && rule != history.NotEarly || !slices.ContainsFunc(lossy, isBetween) {
				a.t.Errorf("%s: %s (takeovers with a loss: %v)", rule, v.Text, lossy)
			}
		}
	}
}
