package testcluster

import (
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/history"
)

// deploymentHistory records the calls in a Deployment, and when its recoveries began.
type deploymentHistory struct {
	*history.Recorder
	begun time.Time

	mu         sync.Mutex
	recoveries []time.Duration // since begun
}

func newDeploymentHistory() *deploymentHistory {
	return &deploymentHistory{Recorder: history.New(), begun: time.Now()}
}

func (d *deploymentHistory) noteRecovery() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recoveries = append(d.recoveries, time.Since(d.begun))
}

// check applies all rules, but allows that an answer lacks a change from before a recovery.
func (d *deploymentHistory) check(h *history.History) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	report := h.Check(history.Bounds{Late: time.Hour})
	report.Violations = slices.DeleteFunc(report.Violations, func(v history.Violation) bool {
		a, b := h.Ops[v.First].To, h.Ops[v.Second].To
		isBetween := func(at time.Duration) bool { return min(a, b) < at && at <= max(a, b) }
		return v.Rule == history.NoStaleRead && slices.ContainsFunc(d.recoveries, isBetween)
	})
	return report.Err()
}
