package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// workdir is a directory in which the shell lines of docs/recipes.md can run.
type workdir struct {
	*fleet
	dir string
}

// newWorkdir makes raftlock and the programs that the recipes call. Each of these is
// a script that writes its name and arguments to the file log.
func newWorkdir(t *testing.T) workdir {
	k := workdir{newFleet(t, 1, nil), t.TempDir()}
	// A shell writes the scripts. A file that this process has open for writing may be "busy"
	// in a child that another test is starting.
	setup := k.shell(`ln -s "$0" raftlock
		for p in report deploy backup prune; do
			printf '#!/bin/sh\necho "$0" "$@" >>log\nwhile test -e slow; do sleep 0.05; done\n' >$p; chmod +x $p
		done`)
	if code := setup.run(); code != 0 {
		t.Fatalf("exit code %d: %s", code, &setup.err)
	}
	return k
}

// shell makes a process that runs a line. $0 is the program raftlock.
func (k workdir) shell(line string) *program {
	p := k.raftlock()
	p.Path, p.Args, p.Dir = "/bin/sh", []string{"sh", "-c", line, p.Path}, k.dir
	p.Env = append(p.Env, "PATH="+k.dir+":"+os.Getenv("PATH"), "USER=ada")
	return p
}

func (k workdir) log() string {
	text, _ := os.ReadFile(filepath.Join(k.dir, "log")) // it may not be there yet
	return string(text)
}

func shellRecipes(t *testing.T) (nightly, deploy, script string) {
	page, err := os.ReadFile("../../docs/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 3 {
		t.Fatalf("docs/recipes.md has %d shell programs, and 3 have a test", len(blocks))
	}
	return strings.TrimPrefix(blocks[0][1], "0 2 * * *"), blocks[1][1], blocks[2][1]
}

// twice runs a line on two machines at the same time.
func (k workdir) twice(line string) {
	k.t.Helper()
	for _, p := range []*program{k.shell(line).start(), k.shell(line).start()} {
		if code := p.end(); code != 0 {
			k.t.Errorf("exit code %d: %s", code, &p.err)
		}
	}
}

func TestShellRecipes(t *testing.T) {
	t.Parallel()
	nightly, deploy, script := shellRecipes(t)
	k := newWorkdir(t)
	k.twice(nightly)

	slow := filepath.Join(k.dir, "slow")
	touch(t, slow)
	first := k.shell(deploy).start()
	eventually(t, "the first deploy runs", func() bool { return strings.Contains(k.log(), "./deploy") })
	if code := k.shell(deploy).run(); code != exitNotAcquired {
		t.Errorf("the second deploy ends with %d", code)
	}
	if out := k.ends("get deploy", 0, ""); !strings.Contains(out, "by=ada") {
		t.Errorf("get prints\n%s", out)
	}
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	if code := first.end(); code != 0 {
		t.Errorf("the first deploy ends with %d: %s", code, &first.err)
	}

	if err := os.WriteFile(filepath.Join(k.dir, "script"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	k.twice("sh script")
	want := regexp.MustCompile(`^\./report\n\./deploy\n(\./backup --token \d+\n\./prune --token \d+\n){2}$`)
	if !want.MatchString(k.log()) {
		t.Errorf("the programs ran like this:\n%s", k.log())
	}
}
