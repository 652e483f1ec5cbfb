package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestRestoreAndRecoverAsRootKeepTheOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Parallel()
	const member, restore = 65532, "restore --empty --name n1 --initial-cluster n1=h:1"
	warns := func(line, dir string) bool {
		p := newProgram(t, "", append(strings.Fields(line), "--data-dir", dir))
		if code := p.run(); code != 0 {
			t.Fatalf("%s exits with %d: %s", line, code, &p.err)
		}
		return strings.Contains(p.out.String(), "chown")
	}
	dir := t.TempDir()
	keeps := func(line string) {
		if warns(line, dir) {
			t.Errorf("%s warns without a reason", line)
		}
		noError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && path != dir && info.Sys().(*syscall.Stat_t).Uid != member {
				t.Errorf("after %s, %s is not the member's", line, path)
			}
			return err
		}))
	}
	noError(t, os.Chown(dir, member, member))
	keeps(restore)
	keeps("recover --dry-run")
	keeps("recover")
	noError(t, os.Chown(dir, 0, member)) // as Kubernetes does for fsGroup
	keeps("recover")

	missing := filepath.Join(t.TempDir(), "locks")
	if warns(restore+" --dry-run", missing) || !warns(restore, missing) || warns("recover", missing) {
		t.Error("only the restore that makes root's directory must warn")
	}
}
