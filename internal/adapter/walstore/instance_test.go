package walstore

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// Releases without mandates read only format 1, so they refuse this file.
func TestStateThatNeedsAMandateHasFormat2(t *testing.T) {
	const state = `{"id":"7","name":"a","arbiter":"8","generation":"9","needs_mandate":true}`
	dir, err := OpenInstanceDir(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := dir.Save([]byte(state), true); err != nil {
		t.Fatal(err)
	}
	written, _ := os.ReadFile(filepath.Join(dir.own.dir, instanceStateName))
	if fixture, err := os.ReadFile("testdata/state-version2.json"); !bytes.Equal(written, fixture) {
		t.Errorf("the format has changed (%v):\n%s", err, written)
	}
	if got, err := dir.Load(); string(got) != state {
		t.Errorf("%s, %v", got, err)
	}
}
