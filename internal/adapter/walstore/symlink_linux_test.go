package walstore

import (
	"errors"
	"os"
	"path/filepath"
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
