package testcluster

import (
	"context"
	"log/slog"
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
	takeovers  []time.Duration // those of the recoveries that an arbiter has decided
}

func newDeploymentHistory() *deploymentHistory {
	return &deploymentHistory{Recorder: history.New(), begun: time.Now()}
}

func (d *deploymentHistory) noteRecovery() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recoveries = append(d.recoveries, time.Since(d.begun))
}

func (d *deploymentHistory) noteTakeover() {
	d.noteRecovery()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.takeovers = append(d.takeovers, time.Since(d.begun))
}

// takeoverLog is an audit log that notes each takeover which may have lost something.
type takeoverLog struct {
	slog.Handler
	history *deploymentHistory
}

func (l takeoverLog) Handle(ctx context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if r.Message == "takeover" && a.Key == "may_have_lost" && a.Value.String() != "" {
			l.history.noteTakeover()
		}
		return true
	})
	return l.Handler.Handle(ctx, r)
}

// check applies all rules, but allows that an answer lacks a change from before a recovery. A
// takeover may also have lost a grant, but must not give its lock to another holder.
func (d *deploymentHistory) check(h *history.History) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	report := h.Check(history.Bounds{Late: time.Hour})
	report.Violations = slices.DeleteFunc(report.Violations, func(v history.Violation) bool {
		a, b := h.Ops[v.First].To, h.Ops[v.Second].To
		isBetween := func(at time.Duration) bool { return min(a, b) < at && at <= max(a, b) }
		return v.Rule == history.NoStaleRead && slices.ContainsFunc(d.recoveries, isBetween) ||
			v.Rule == history.NotEarly && slices.ContainsFunc(d.takeovers, isBetween)
	})
	return report.Err()
}
