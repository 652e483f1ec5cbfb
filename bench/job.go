package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"
)

// jobVariable is the environment variable that makes this program a child of itself.
const jobVariable = "RAFTLOCK_BENCH_JOB"

// job is what a child process does: a turn, or else the work of one member.
type job struct {
	System string
	Turn   *turn

	Member    int
	Dir       string
	Addrs     []string
	Secret    string // if set, the member uses Join
	RoundTrip time.Duration
}

func (j job) command(ctx context.Context, program string) *exec.Cmd {
	text, _ := json.Marshal(j) // it has only texts and finite numbers
	cmd := exec.CommandContext(ctx, program)
	cmd.Env, cmd.Stderr = append(os.Environ(), jobVariable+"="+string(text)), os.Stderr
	return cmd
}

func runJob(ctx context.Context, text string) error {
	var j job
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		return fmt.Errorf("read %s: %w", jobVariable, err)
	}
	systems := allSystems()
	i := slices.Index(namesOf(systems), j.System)
	if i < 0 {
		return fmt.Errorf("%s names the unknown system %q", jobVariable, j.System)
	}
	if j.Secret != "" {
		return runInstance(ctx, j)
	}
	if j.Turn == nil {
		return systems[i].processes.runMember(j)
	}
	if err := j.Turn.run(ctx, systems[i]); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(j.Turn)
}

// runInChild is run in a new process, so that no system inherits the heap or the threads of another.
func (t *turn) runInChild(ctx context.Context, s system, program string) error {
	child := job{System: s.original(), Turn: t}.command(ctx, program)
	child.Cancel = func() error { return child.Process.Signal(os.Interrupt) } // it removes its data
	out, err := child.Output()
	if err != nil {
		return err
	}
	return json.Unmarshal(out, t)
}
