package testcluster

import (
	"strings"
	"testing"
)

func TestViolationIsShownWithTheStaleStepOfABusyProcess(t *testing.T) {
	pause := &injection{at: step{process: &Process{name: "p1"}}}
	l := timeline{events: []event{
		{who: "p1", text: "FAULT pause", level: faultLevel, fault: pause},
		{who: "p2", text: "gets the lock", level: takeoverLevel, fault: pause},
		{who: "p1", text: "STALE step", level: staleLevel, fault: pause, details: ": UPDATE"},
	}}
	for range 2 * shownSteps {
		l.events = append(l.events, event{who: "p1", text: "step", details: ": INSERT INTO log"})
	}
	l.events = append(l.events, event{who: "p2", text: "VIOLATES an invariant", level: violationLevel})
	for _, want := range []string{"gets the lock", "STALE step"} {
		if got := l.summary(); !strings.Contains(got, want) {
			t.Errorf("the timeline lacks %q:\n%s", want, got)
		}
	}
}
