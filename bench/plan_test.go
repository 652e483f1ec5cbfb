package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestEverySystemGrantsAndRefuses runs make compare for a moment, on a copy of its page.
// Any wrong answer of a system fails the run.
func TestEverySystemGrantsAndRefuses(t *testing.T) {
	chosen, err := chooseSystems(systemNames(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	docs, data := copyOfDocs(t), t.TempDir()
	args := fmt.Sprintf("ARGS=-docs %q -profiles %[1]q -dir %q -workers 1,4 -refusers 4 -rounds 1 -duration 20ms", docs, data)
	compare := exec.CommandContext(t.Context(), "make", "-C", "..", "compare", args)
	compare.Env = append(os.Environ(), "MAKEFLAGS=") // not those of the make that runs this test
	out, err := compare.CombinedOutput()
	if err != nil {
		t.Fatalf("make compare: %v\n%s", err, out)
	}
	page := readFile(t, docs, "reference/benchmarks.md")
	wantAll(t, page, "1 × 20ms", "p50 / p99", "| failover")
	wantAll(t, string(out), "| hand-overs")
	if readFile(t, docs, "do-pairs-4-round1.pprof") == "" {
		t.Error("the profile is empty")
	}
	for _, s := range chosen {
		if s.commit != "" {
			wantAll(t, string(out), "to commit "+s.commit+" | 1 |")
			continue
		}
		// With one round, a rate above 0 has the range ±0%. A rate of 0 has ±NaN%.
		if !regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(s.label) + ` +(\| +[0-9.]+k? ±0% ){3}\|`).MatchString(page) {
			t.Errorf("%s does not have three rates in:\n%s", s.label, page)
		}
		wantAll(t, readFile(t, docs, "pictures/bench-bars.svg"), s.label)
		wantAll(t, readFile(t, docs, "pictures/bench-curves.svg"), s.label)
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("the run left %v behind (error: %v)", left, err)
	}
}

func TestMissingRedisIsLeftOut(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var warnings strings.Builder
	chosen, err := chooseSystems([]string{"redis", "remote"}, &warnings)
	wantAll(t, warnings.String(), "Redis is LEFT OUT: install redis-server")
	if err != nil || len(chosen) != 1 || chosen[0].name != "remote" {
		t.Errorf("chose %+v (error: %v)", chosen, err)
	}
}
