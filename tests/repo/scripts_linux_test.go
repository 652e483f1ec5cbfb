package repo

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestRootScriptNoticesSkippedSubtests(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	// With GO=sh, "go test" runs this file. It passes each test in its arguments.
	const fakeTest = `echo "$@" | grep -o 'Test[A-Za-z]*' | sed 's/.*/--- PASS: & (0s)/'; echo "    --- $SUBTEST: TestA/b (0s)"`
	dir := t.TempDir()
	script := filepath.Join(dir, "scripts", "test-root.sh")
	if err := errors.Join(
		os.Mkdir(filepath.Dir(script), 0o700),
		os.WriteFile(script, []byte(readText(t, "../../scripts/test-root.sh")), 0o600),
		os.WriteFile(filepath.Join(dir, "test"), []byte(fakeTest), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for result, fails := range map[string]bool{"PASS": false, "SKIP": true} {
		cmd := exec.CommandContext(t.Context(), "bash", script)
		cmd.Env = append(cmd.Environ(), "GO=sh", "SUBTEST="+result)
		if out, err := cmd.CombinedOutput(); (err != nil) != fails || strings.Contains(string(out), "have not run") != fails {
			t.Errorf("with a subtest's %s: %v\n%s", result, err, out)
		}
	}
}
