package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var crontab = regexp.MustCompile(`(?m)^0 2 \* \* \*  raftlock (once .* -- \./report)$`)

// The line for the crontab in docs/recipes.md, on three machines at once, runs the report
// once. No machine prints anything: cron would mail it.
func TestCrontabRecipe(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	line := crontab.FindSubmatch(page)
	if line == nil {
		t.Fatal("docs/recipes.md has no such line")
	}
	f, dir := newFleet(t, 3, nil), t.TempDir()
	// A link, because a script that was just written may be "busy" while other tests fork.
	if err := os.Symlink("/bin/sh", filepath.Join(dir, "report")); err != nil {
		t.Fatal(err)
	}
	var machines []*program
	for range 3 {
		machine := f.raftlock(strings.Fields(string(line[1]))...)
		machine.Dir, machine.Stdin = dir, strings.NewReader("echo written >> log")
		machines = append(machines, machine.start())
	}
	for _, machine := range machines {
		if code := machine.end(); code != 0 || machine.out.Len()+machine.err.Len() > 0 {
			t.Errorf("exit code %d: %s%s", code, &machine.out, &machine.err)
		}
	}
	if got, err := os.ReadFile(filepath.Join(dir, "log")); string(got) != "written\n" {
		t.Errorf("the report was written like this: %q, %v", got, err)
	}
}
