package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/raftlock/raftlock/bench/internal/twin"
)

// baseline is the commit whose speed raw calls should keep. This program is also built
// against it, with the build tag "baseline". So only files that this tag excludes can use newer API.
const baseline = "a077343"

func hasCommit(commit string) bool {
	return exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// withTwins adds a twin after each row of raftlock: the same system, as of the commit.
func withTwins(chosen []system, commit string) (all []system, err error) {
	if !hasCommit(commit) {
		return nil, fmt.Errorf("-against: %q is no commit of this clone", commit)
	}
	for _, s := range chosen {
		if s.commit != "" {
			continue
		}
		all = append(all, s)
		if s.isRaftlock() {
			s.name, s.label, s.twinOf, s.commit = s.name+"@"+commit, s.label+" @"+commit, s.name, commit
			all = append(all, s)
		}
	}
	return all, nil
}

// twinTable divides each figure of today by that of the twin.
func (r *report) twinTable() string {
	rows := [][]string{{"today to " + r.against, "load", "today", "then", "ratio"}}
	for _, s := range r.systems {
		for _, l := range append(r.loads(), fewWaiters, manyWaiters, leaderKill) {
			today, then := cell{s.twinOf, l}, cell{s.name, l}
			if r.samples[today] == nil || r.samples[then] == nil {
				continue
			}
			ours, other, name := r.rate(s.twinOf, l), r.rate(s.name, l), l.String()
			if l.kind == failover {
				ours, other, name = r.p50(today), r.p50(then), "failover, ms"
			}
			rows = append(rows, []string{s.twinOf, name, ours.String(), other.String(), fmt.Sprintf("%.2f", ours.median/other.median)})
		}
	}
	return table(rows)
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

// build compiles this program against raftlock as of a commit.
func build(ctx context.Context, commit, program string) error {
	var tags string
	if commit == baseline {
		tags = "baseline"
	}
	return twin.Build(ctx, commit, ".", tags, program)
}
