package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

func TestRestoreWarnsOfWhatItAssumes(t *testing.T) {
	t.Parallel()
	say := func(line string, more ...string) string {
		var out strings.Builder
		if code := run(t.Context(), append(strings.Fields(line), more...), &out, &out); code != exit.Done {
			t.Fatalf("%s exits with %d: %s", line, code, &out)
		}
		return out.String()
	}
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	if out := say("restore --empty --name n2 --cluster-name shop --initial-cluster n1=h:1,n2=h:2 --data-dir", dir); strings.Contains(out, "will not start") {
		t.Errorf("nothing was assumed, but restore says:\n%s", out)
	}
	say("backup --data-dir", dir, file)
	out := say("restore --dry-run --name n2 --from", file, "--data-dir", t.TempDir())
	for _, want := range []string{"the members n1, n2.", "--initial-cluster", `"raftlock"`, "--cluster-name"} {
		if !strings.Contains(out, want) {
			t.Errorf("restore does not say %q:\n%s", want, out)
		}
	}
}
