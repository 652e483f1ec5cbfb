package model

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// The model must hold with all its rules, and fail without any one of them.
func TestLongRollCallModel(t *testing.T) {
	testsize.LongOnly(t)
	if _, err := exec.LookPath("spin"); err != nil {
		t.Skip("spin is not installed")
	}
	model, _ := filepath.Abs("rollcall.pml")
	for without, want := range map[string]string{
		"0":         "errors: 0",
		"BEHIND":    "assertion violated (home[",
		"OWN_ENTRY": "assertion violated (home[",
		"SILENCE":   "assertion violated  !(",
		"AGAIN":     "assertion violated (met[",
	} {
		search := exec.Command("sh", "-c", "spin -DWITHOUT="+without+` -a "$0" && gcc -DSAFETY -DNOREDUCE -o pan pan.c && ./pan -n -w20`, model)
		search.Dir = t.TempDir()
		if out, err := search.CombinedOutput(); err != nil || !bytes.Contains(out, []byte(want)) || bytes.Contains(out, []byte("too small")) {
			t.Errorf("without %s: %v, want %q:\n%s", without, err, want, out)
		}
	}
}
