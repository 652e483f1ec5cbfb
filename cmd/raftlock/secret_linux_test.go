package main

import (
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestSecretVariableIsUsedAndNotPassedOn(t *testing.T) {
	t.Parallel()
	file, text := newSecretFile(t)
	addr := testport.Reserve(t)
	command := func(args ...string) *program {
		p := newProgram(t, addr, args)
		p.Env = append(p.Env, "RAFTLOCK_SECRET="+text)
		return p
	}
	command("serve", "--join", addr, "--data-dir", t.TempDir()).start()
	for _, args := range [][]string{
		{"init", "--expect=1", "--pause=0s", "--timeout=2m"},
		{"cert", "billing", "--dir", t.TempDir()},
		{"lock", "a", "--wait=1m", "--", "sh", "-c", `test -z "$RAFTLOCK_SECRET"`},
		{"lock", "b", "--wait=1m", "--secret-file", file, "--", "sh", "-c", `test -n "$RAFTLOCK_SECRET"`},
	} {
		if p := command(args...); p.run() != 0 {
			t.Fatalf("%q fails: %s", args, &p.err)
		}
	}
}
