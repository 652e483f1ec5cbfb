package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// asProgram is the variable that makes the test binary run main.
const asProgram = "RUN_FIRST_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

// TestProgramPrintsATokenAndWarnsOfReplicas runs the program twice in one directory.
func TestProgramPrintsATokenAndWarnsOfReplicas(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var last int64
	for range 2 {
		var logged strings.Builder
		cmd := exec.CommandContext(t.Context(), program)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(cmd.Environ(), asProgram+"=yes"), &logged
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %s", err, &logged)
		}
		var token int64
		if _, err := fmt.Sscanf(string(out), "holding the lock, with fencing token %d\n", &token); err != nil || token <= last {
			t.Errorf("after token %d, the program printed %q", last, out)
		}
		if !strings.Contains(logged.String(), "WARN this instance is standalone") {
			t.Errorf("the program did not say that it shares no locks: %q", &logged)
		}
		last = token
	}
}
