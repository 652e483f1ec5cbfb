package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// refusals are the calls that an exploration could not serve. A service may swallow their errors,
// and then fail for a reason that seems unrelated, or pass without having tested anything.
type refusals struct {
	mu    sync.Mutex
	count map[string]int
}

// String is "" if there are none.
func (r *refusals) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lines []string
	for _, text := range slices.Sorted(maps.Keys(r.count)) {
		lines = append(lines, fmt.Sprintf("%s (calls: %d)", text, r.count[text]))
	}
	if lines == nil {
		return ""
	}
	return "Explore has refused these calls, so the service may not have worked as it does in production:\n" + listOfSites(lines)
}

// refuse records err for the report. The timeline shows it once for each process.
func (s *Scenario) refuse(who string, err error) {
	text := strings.TrimPrefix(err.Error(), "testcluster: ")
	if _, again := s.refusedTo.LoadOrStore([2]string{who, text}, true); !again {
		s.timeline.add(event{who: who, text: "is REFUSED: " + text})
	}
	s.refused.mu.Lock()
	defer s.refused.mu.Unlock()
	if s.refused.count == nil {
		s.refused.count = map[string]int{}
	}
	s.refused.count[text]++
}
