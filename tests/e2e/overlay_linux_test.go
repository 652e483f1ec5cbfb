package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// buildTortureCommand builds the command with two additions, for which the product has no flags:
//
//   - testdata/busyhost.go fills its run queue on request, as a host's own work does.
//   - It dials its peers from the IP address in TORTURE_SOURCE, as if it had its own machine.
func buildTortureCommand(t *testing.T) string {
	t.Helper()
	const peerwire, dialer = "../../internal/adapter/peerwire/", "net.Dialer{"
	code, err := os.ReadFile(peerwire + "dialler.go")
	if !bytes.Contains(code, []byte(dialer)) {
		t.Fatalf("peerwire/dialler.go has no %q: %v", dialer, err)
	}
	code = bytes.ReplaceAll(code, []byte(dialer), []byte(dialer+"LocalAddr: tortureSource, "))
	dir := t.TempDir()
	patched, overlay := filepath.Join(dir, "dialler.go"), filepath.Join(dir, "overlay.json")
	files, err := json.Marshal(map[string]map[string]string{"Replace": {
		"../../cmd/raftlock/torture.go": "testdata/busyhost.go",
		peerwire + "torture.go":         "testdata/source.go",
		peerwire + "dialler.go":         patched,
	}})
	if err = errors.Join(err, os.WriteFile(patched, code, 0o600), os.WriteFile(overlay, files, 0o600)); err != nil {
		t.Fatal(err)
	}
	return buildCommand(t, "-overlay", overlay)
}
