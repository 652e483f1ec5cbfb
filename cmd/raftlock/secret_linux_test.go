package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestSecretMakesOnlyARegularFilePrivate(t *testing.T) {
	t.Parallel()
	file, pipe := filepath.Join(t.TempDir(), "lock.secret"), filepath.Join(t.TempDir(), "pipe")
	noError(t, os.WriteFile(file, nil, 0o600))
	noError(t, syscall.Mkfifo(pipe, 0o600))
	for name, want := range map[string]os.FileMode{file: 0o600, pipe: 0o664} {
		noError(t, os.Chmod(name, 0o664))
		out, err := os.OpenFile(name, os.O_RDWR, 0)
		noError(t, err)
		defer out.Close()
		code := run(t.Context(), []string{"secret"}, out, io.Discard)
		info, err := out.Stat()
		noError(t, err)
		if isWritten := name == pipe || info.Size() > 0; code != 0 || !isWritten || info.Mode().Perm() != want {
			t.Errorf("%s: exit code %d, %d bytes, mode %v; want %v", name, code, info.Size(), info.Mode(), want)
		}
	}
}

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
	for line, want := range map[string]int{"get a": exit.NoCluster, "cert billing": exit.Usage, "get a --secret-file=$1": 0} {
		p := command("lock", "a", "--wait=1m", "--", "sh", "-c", `"$0" `+line)
		p.Args = append(p.Args, p.Path, file)
		if code := p.run(); code != want || strings.Contains(p.err.String(), "removed RAFTLOCK_SECRET") != (want != 0) {
			t.Errorf("a nested %s: exit code %d: %s", line, code, &p.err)
		}
	}
	piped := command("ls", "--secret-file=/dev/stdin", "--timeout=1m")
	if piped.Stdin = strings.NewReader(text); piped.run() != 0 {
		t.Errorf("a secret from a pipe: %s", &piped.err)
	}
}
