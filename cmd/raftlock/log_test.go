package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// busyMachine are the warnings that are true when other tests take all processors and the disk.
var busyMachine = regexp.MustCompile(`paused|slow|disk: `)

func TestFirstStartLogsWhatRunsAndNoWarning(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1, "--log-format", "json", "--cluster-name", "shop")
	c.start("n1")
	c.ready("n1")
	c.stop("n1")
	log := strings.Split(strings.TrimSpace(c.runs["n1"].err.String()), "\n")
	for i, text := range log {
		var line map[string]any
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if line["level"] != "INFO" && !busyMachine.MatchString(text) {
			t.Errorf("a healthy member logs %s", text)
		}
		if i == 0 && (line["version"] == nil || line["cluster"] != "shop" || line["initial_members"] != c.cluster ||
			line["peer_address"] != c.peers["n1"] || line["client_address"] != c.clients["n1"]) {
			t.Errorf("the first line is %s", text)
		}
	}
}
