package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// baseline is the commit whose speed raw calls should keep. This program is also built
// against it, with the build tag "baseline". So only files that this tag excludes can use newer API.
const baseline = "a077343"

func hasCommit(commit string) bool {
	return exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// runAtCommit is run in a child that is built against the system's commit. builds keeps the program.
func (t *turn) runAtCommit(ctx context.Context, s system, builds string) error {
	program := filepath.Join(builds, s.commit)
	if _, err := os.Stat(program); err != nil {
		if err := build(ctx, s.commit, program); err != nil {
			return err
		}
	}
	return t.runInChild(ctx, s, program)
}

// build compiles this program, with today's dependencies, against raftlock as of a commit.
func build(ctx context.Context, commit, program string) error {
	archive, source, mod := program+".tar", program+".src", program+".mod"
	for _, args := range [][]string{
		{"git", "-C", "..", "archive", "--prefix", filepath.Base(source) + "/", "-o", archive, commit},
		{"tar", "-xf", archive, "-C", filepath.Dir(source)},
		{"cp", "go.mod", mod},
		{"cp", "go.sum", program + ".sum"},
		{"go", "mod", "edit", "-replace", "github.com/raftlock/raftlock=" + source, mod},
		{"go", "build", "-tags=baseline", "-mod=mod", "-modfile", mod, "-ldflags=-w", "-o", program, "."},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("run %v: %w\n%s", args, err, out)
		}
	}
	return nil
}
