package testcluster

import (
	"bytes"
	"context"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The end of a real process ends all its goroutines. Go cannot do that for one in a test, so each
// process marks its goroutines with a profiler label, which their children inherit.

const processLabel = "testcluster.process"

// newLabel includes the bubble, because a profile also has the goroutines that earlier runs have left behind.
func newLabel(ctx context.Context, process string) (labelled context.Context, label string) {
	label = process + " in " + ownBubble()
	return pprof.WithLabels(ctx, pprof.Labels(processLabel, label)), label
}

// mayLeak reports whether the process has ended in a way after which services do not clean up: it
// was killed, has failed, or was stopped during its start. A start can take any time, so only work that
// repeats shows its end. The scenario's mutex is held.
func (p *Process) mayLeak() bool {
	stoppedEarly := p.replaced.Load() && (!p.worked || p.lifetime < repeatsAfter)
	return p.service.killed.Load() || p.failed || stoppedEarly
}

// noteEnds tells the check for leaks whose goroutines to ignore.
func (s *Scenario) noteEnds() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.processes {
		if p.mayLeak() {
			s.pulse.ended.Store(p.label, true)
		}
	}
}

func (p *Process) noteLifetime(begun time.Time) {
	p.scenario.mu.Lock()
	defer p.scenario.mu.Unlock()
	p.lifetime = time.Since(begun)
}

var (
	profileRecord = regexp.MustCompile(`(?m)^(\d+) @.*\n# labels: .*"` + regexp.QuoteMeta(processLabel) + `":"([^"]+)".*\n((?:#.*\n)*)`)
	sourceLine    = regexp.MustCompile(`(?m)\t([^\t\n]+\.go):(\d+)`)
)

// withoutEnded drops the goroutines of processes that may leak. GODEBUG can hide the labels in a stack
// trace, and a profile has no numbers of goroutines, so the place at which they wait matches the two.
func (p *pulse) withoutEnded(leaked []bubbled) []bubbled {
	var profile bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a buffer returns no error
	ended := map[string]int{}
	for _, record := range profileRecord.FindAllStringSubmatch(profile.String(), -1) {
		if _, ok := p.ended.Load(record[2]); ok {
			count, _ := strconv.Atoi(record[1]) // it has only digits
			ended[waitingPlace(record[3])] += count
		}
	}
	return slices.DeleteFunc(leaked, func(g bubbled) bool {
		stack, _, _ := strings.Cut(g.text, "\ncreated by ")
		ended[waitingPlace(stack)]--
		return ended[waitingPlace(stack)] >= 0
	})
}

// waitingPlace is the innermost line of a stack that is not of the standard library, or "".
func waitingPlace(stack string) string {
	for _, line := range sourceLine.FindAllStringSubmatch(stack, -1) {
		if !inStandardLibrary(line[1]) {
			return line[0]
		}
	}
	return ""
}
