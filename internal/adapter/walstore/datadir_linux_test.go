package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
)

// newLink returns a link to a directory that has another parent.
func newLink(t *testing.T) string {
	root := t.TempDir()
	target, link := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	must(t, errors.Join(os.MkdirAll(target, 0o700), os.Symlink(target, link)))
	return link
}

// The working directory is a link, so ".." is the parent of its target.
func TestCreateBehindALink(t *testing.T) {
	t.Chdir(newLink(t))
	s, err := Create(Config{Dir: "../data"})
	must(t, err)
	must(t, s.Close())
}

// Behind a link, the kernel and filepath.Join take ".." for different directories.
func TestPathWithALinkAndTwoDots(t *testing.T) {
	link := newLink(t)
	dir := link + "/../data"
	t.Run("a member starts", func(t *testing.T) {
		must(t, storagetest.Started(t, diskAt(dir)).Close())
	})
	t.Run("a restore deletes no member", func(t *testing.T) {
		dir := link + "/../used"
		must(t, storagetest.Started(t, diskAt(filepath.Clean(dir))).Close())
		if s, err := Create(Config{Dir: dir}); err == nil {
			t.Error("the directory was taken")
			must(t, s.Close())
		}
		if !HasCluster(dir) {
			t.Error("the member is deleted")
		}
	})
}

// A start may end between making the directory and syncing its name. The next one finds
// the directory, and must not take it for durable.
func TestDirectoryIsSyncedAfterAFailedStart(t *testing.T) {
	strace := findStrace(t)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	data := filepath.Join(dir, "new")
	if got := runChild(t, data, childStarts, strace, "-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync", "-e", "inject=fsync:error=EIO"); got != childRefused {
		t.Fatalf("the first start has ended with %d", got)
	}
	if got := syncCalls(t, strace, data); !slices.Contains(got, "fsync ..") {
		t.Errorf("the name of the directory is never synced:\n%s", strings.Join(got, "\n"))
	}
}

// failSyncOf runs a start in data that cannot sync the directory above, nor a new identity.
func failSyncOf(t *testing.T, strace, above, data string) {
	t.Helper()
	got := runChild(t, data, childStarts, strace, "-f", "-qq", "-o", "/dev/null",
		"-P", above, "-P", filepath.Join(data, identityName+tmpSuffix), "-e", "trace=fsync", "-e", "inject=fsync:error=EIO")
	if got != childRefused {
		t.Fatalf("the start has ended with %d", got)
	}
}

// A supervisor starts the member again while the disk still fails. That start must not
// make the later ones take the directory for durable.
func TestDirectoryIsSyncedAfterTwoFailedStarts(t *testing.T) {
	strace := findStrace(t)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	data := filepath.Join(dir, "new")
	for range 2 {
		failSyncOf(t, strace, dir, data)
	}
	if got := syncCalls(t, strace, data); !slices.Contains(got, "fsync ..") {
		t.Errorf("the name of the directory is never synced:\n%s", strings.Join(got, "\n"))
	}
}

// A start that has ended may also have made parents of the directory.
func TestParentIsSyncedAfterAFailedStart(t *testing.T) {
	strace := findStrace(t)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	data := filepath.Join(dir, "parent", "new")
	failSyncOf(t, strace, dir, data)
	if got := syncCalls(t, strace, data); !slices.Contains(got, "fsync "+dir) {
		t.Errorf("the name of the parent is never synced:\n%s", strings.Join(got, "\n"))
	}
}
