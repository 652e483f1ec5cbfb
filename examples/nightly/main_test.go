package main

import (
	"bufio"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestMain(m *testing.M) {
	if os.Getenv("NIGHTLY_INSTANCE") != "" { // not MEMBERS: a reader of README.md has exported that
		main()
		return
	}
	os.Exit(m.Run())
}

var readmeCommands = regexp.MustCompile("```sh\nexport MEMBERS=(\\S+)\n" +
	`go run \./examples/nightly (\w+) & go run \./examples/nightly (\w+) & go run \./examples/nightly (\w+)` + "\n```")

// fromReadme returns the members and the names that README.md starts, with free ports.
func fromReadme(t *testing.T) (members string, names []string) {
	t.Helper()
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	found := readmeCommands.FindStringSubmatch(string(readme))
	if found == nil {
		t.Fatal("README.md does not start three instances")
	}
	reserve := func(string) string { return testport.Reserve(t) }
	return regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(found[1], reserve), found[2:]
}

// Three members are started at once, as README.md says, and one client. One
// of them writes the report.
func TestFourInstances(t *testing.T) {
	dir := t.TempDir()
	members, names := fromReadme(t)
	said := make(chan string, 4)
	var instances []*exec.Cmd
	for _, name := range append(names, "n4") {
		instance := exec.CommandContext(t.Context(), os.Args[0], name)
		instance.Dir, instance.Env, instance.Stderr = dir, append(os.Environ(), "NIGHTLY_INSTANCE=1", "MEMBERS="+members), t.Output()
		out, err := instance.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := instance.Start(); err != nil {
			t.Fatal(err)
		}
		instances = append(instances, instance)
		go func() {
			line, _ := bufio.NewReader(out).ReadString('\n') // empty if it has failed
			said <- line
		}()
	}
	lines := <-said + <-said + <-said + <-said
	if strings.Count(lines, "this instance writes the report") != 1 || strings.Count(lines, "ran here: false error: <nil>") != 3 {
		t.Errorf("four instances say\n%s", lines)
	}
	for _, instance := range instances {
		_ = instance.Process.Signal(syscall.SIGTERM) // if it has ended, Wait says how
	}
	for _, instance := range instances {
		if err := instance.Wait(); err != nil {
			t.Errorf("%s: %v", instance.Args[1], err)
		}
	}
}
