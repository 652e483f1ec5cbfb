package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// wantRun runs the program, and checks its exit code and a part of what it prints.
func wantRun(t *testing.T, code int, words string, args ...string) string {
	t.Helper()
	var out, errOut bytes.Buffer
	if got := run(t.Context(), args, &out, &errOut); got != code || !strings.Contains(out.String()+errOut.String(), words) {
		t.Errorf("%v: exit code %d, want %d and %q:\n%s%s", args, got, code, words, &out, &errOut)
	}
	return out.String() + errOut.String()
}

func newSecretFile(t *testing.T) (file, text string) {
	t.Helper()
	file, text = filepath.Join(t.TempDir(), "lock.key"), wantRun(t, 0, secret.Prefix, "secret")
	noError(t, os.WriteFile(file, []byte(text), 0o600))
	return file, text
}

func TestCertTakesLocksButDoesNotAdminister(t *testing.T) {
	file, text := newSecretFile(t)
	wrong, _ := newSecretFile(t)
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, Secret: text, ListenClient: "127.0.0.1:0", ServeMembers: true,
	})
	noError(t, err)
	defer m.Close()
	dir, at := t.TempDir(), "--endpoints="+m.ClientAddr()
	wantRun(t, 0, "expires at", "cert", "billing", "--secret-file", file, "--dir", dir)
	base := filepath.Join(dir, "billing")
	billing := []string{at, "--cert", base + ".pem", "--key", base + ".key", "--ca", base + ".ca.pem"}

	wantRun(t, 0, "serving", append([]string{"status"}, billing...)...)
	wantRun(t, 1, "needs the secret", append([]string{"member", "add", "n2", "127.0.0.1:1"}, billing...)...)
	wantRun(t, 0, "n1", "member", "list", at, "--secret-file", file)
	wantRun(t, 69, "same secret", "status", at, "--secret-file", wrong)
	wantRun(t, 69, "no answer", "status", at, "--ca", base+".ca.pem")
}

func TestCertRefusesBadInput(t *testing.T) {
	file, text := newSecretFile(t)
	for name, words := range map[string]string{"../x": "slash", "a::b": "must not contain", secret.InstanceName: "reserved", "lock": "holds a secret"} {
		wantRun(t, 64, words, "cert", name, "--secret-file", file, "--dir", filepath.Dir(file))
	}
	if said := wantRun(t, 64, "not the secret itself", "cert", "x", "--secret-file", text); strings.Contains(said, secret.Prefix) {
		t.Errorf("the error repeats the secret: %s", said)
	}
}
