package join

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// Each model must hold with all its rules, and fail without any one of them.
func TestLongModels(t *testing.T) {
	testsize.LongOnly(t)
	if _, err := exec.LookPath("spin"); err != nil {
		t.Skip("spin is not installed")
	}
	for file, rules := range map[string][]string{
		"bootstrap/bootstrap.pml":   {"ALL_ANSWER", "NONE_MET", "SAME_SET"},
		"liverecovery/recovery.pml": {"TAKES_OVER", "KEEPS_CHOICE", "NO_LEADER"},
	} {
		model, _ := filepath.Abs(file)
		for _, without := range append(rules, "nothing") {
			// With MIN=1, any number of instances may found, which covers each value of --expect.
			flags := strings.Replace("-DN=3 -DMIN=1 -D"+strings.Join(rules, "=1 -D")+"=1", without+"=1", without+"=0", 1)
			search := exec.Command("sh", "-c", "spin "+flags+` -a "$0" && gcc -DSAFETY -o pan pan.c && ./pan -m1000000 -w20`, model)
			search.Dir = t.TempDir()
			out, err := search.CombinedOutput()
			want := map[string]string{"bootstrap.pml": "assertion violated (met==0)", "recovery.pml": "assertion violated (clusters==1)"}[filepath.Base(file)]
			if without == "nothing" {
				want = "errors: 0"
			}
			if err != nil || !bytes.Contains(out, []byte(want)) || bytes.Contains(out, []byte("too small")) {
				t.Errorf("%s without %s: %v, want %q:\n%s", file, without, err, want, out)
			}
		}
	}
}
