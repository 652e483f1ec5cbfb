package embed_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A relative DataDir stays where it was at the start. The working directory is a link
// here, so ".." is the parent of its target.
func TestHostChangesItsWorkingDirectory(t *testing.T) {
	root := t.TempDir()
	target, link := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	dir := filepath.Join(root, "releases", "data")
	if err := errors.Join(os.MkdirAll(target, 0o700), os.Mkdir(dir, 0o700), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	log := &logBook{}
	m := openMember(t, aloneConfig("../data", log))
	awaitReady(t, "n1", m)

	t.Chdir(t.TempDir())
	lock := strings.Repeat("x", 200)
	for range 20 { // enough for a snapshot
		release(t, m, lock, "c", acquire(t, m, lock, "c"))
	}
	eventually(t, "a snapshot is tried", func() bool { return log.says("snapshot taken") || log.says("snapshot is not taken") })
	if files, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*.snap")); len(files) == 0 {
		t.Errorf("no snapshot is in %s: %s", dir, log)
	}
}
