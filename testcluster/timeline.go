package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxEvents bounds the memory of a timeline. It keeps the newest events.
	maxEvents = 200_000
	// A summary has the last shownFaults beginnings and ends of faults. It has the events around
	// shownSuspects of the faults, and the last shownEvents of all.
	shownFaults, shownSuspects, shownEvents = 20, 3, 6
	// shownContext is how many events lead up to a cycle, or begin a run without faults.
	shownContext = 24
	// A violation is shown with the last shownSteps of each process involved, and each step with at most shownGrants.
	shownSteps, shownGrants = 6, 3
)

type eventLevel int

const (
	detailLevel    eventLevel = iota
	takeoverLevel             // another process gets a lock of a fault's victim
	staleLevel                // the victim takes a step that it began before the takeover
	cycleLevel                // holders wait for each other
	violationLevel            // an invariant does not hold
	faultLevel                // a fault or a phase begins or ends
)

type event struct {
	at        time.Duration
	level     eventLevel
	fault     *injection // that it belongs to, or nil
	who, text string
	site      site
	details   string // of a step of the service itself
	writes    bool   // the step may have changed the store
}

func (e event) String() string {
	line := fmt.Sprintf("%9.3fs  %-3s %s", e.at.Seconds(), e.who, e.text)
	if e.site != (site{}) {
		line += " " + e.site.brief()
	}
	return line + e.details + "\n"
}

// timeline is what has happened in a scenario until its test failed.
type timeline struct {
	start  time.Time
	failed func() bool

	mu     sync.Mutex
	events []event
}

func (l *timeline) begin(failed func() bool) { l.start, l.failed = time.Now(), failed }

func (l *timeline) add(e event) {
	if l.failed() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.events) == maxEvents {
		l.events = l.events[1:]
	}
	e.at = time.Since(l.start)
	l.events = append(l.events, e)
}

func (l *timeline) whole() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.format(func(int) bool { return true })
}

func (l *timeline) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.events, func(e event) bool { return e.level == violationLevel }); i >= 0 {
		return l.leadingTo(i)
	}
	suspects, shown, faults, cycles := l.suspects(), map[int]bool{}, 0, 0
	show := func(from, to int) {
		for i := from; i <= to; i++ {
			shown[i] = true
		}
	}
	for i, e := range slices.Backward(l.events) {
		if e.level == faultLevel && faults < shownFaults {
			show(i, i)
			faults++
		}
		if e.level == cycleLevel && cycles == 0 {
			show(i-shownContext, i)
			cycles++
		}
		if slices.Contains(suspects, e.fault) {
			near := 2 * shownSuspects / len(suspects)
			show(i-near, i+near)
		}
	}
	if len(suspects)+cycles == 0 {
		show(0, shownContext)
	}
	return l.format(func(i int) bool { return shown[i] || i >= len(l.events)-shownEvents })
}

// leadingTo shows the faults before a violation, the takeovers and stale steps that the suspects have
// caused, and the last steps of the processes involved: the violator, the last two others that have
// written, and the victims of the suspects.
func (l *timeline) leadingTo(violation int) string {
	left, shown, faults := map[string]int{l.events[violation].who: shownSteps}, map[int]bool{violation: true}, 0
	for _, e := range slices.Backward(l.events[:violation]) {
		if e.writes && len(left) < 3 {
			left[e.who] = shownSteps
		}
	}
	effectsLeft := map[*injection]int{}
	for _, f := range l.suspects() {
		left[f.at.process.name], effectsLeft[f] = shownSteps, shownSteps
	}
	for i, e := range slices.Backward(l.events[:violation]) {
		switch {
		case e.level == faultLevel && faults < shownFaults:
			shown[i] = true
			faults++
		case (e.level == staleLevel || e.level == takeoverLevel) && effectsLeft[e.fault] > 0:
			shown[i] = true
			effectsLeft[e.fault]--
		case e.details != "" && left[e.who] > 0:
			shown[i] = true
			left[e.who]--
		}
	}
	return l.format(func(i int) bool { return shown[i] })
}

// suspects are the last faults that have led to a stale step, or else to a takeover, or else any.
func (l *timeline) suspects() (faults []*injection) {
	for _, level := range []eventLevel{staleLevel, takeoverLevel, faultLevel} {
		for _, e := range slices.Backward(l.events) {
			if e.level == level && e.fault != nil && len(faults) < shownSuspects && !slices.Contains(faults, e.fault) {
				faults = append(faults, e.fault)
			}
		}
	}
	return faults
}

// format marks each line that follows hidden events.
func (l *timeline) format(shown func(i int) bool) string {
	var text strings.Builder
	gap := "   "
	for i, e := range l.events {
		if !shown(i) {
			gap = "..."
			continue
		}
		text.WriteString(gap + e.String())
		gap = "   "
	}
	return text.String()
}
