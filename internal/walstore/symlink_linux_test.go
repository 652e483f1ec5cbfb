package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/raftlock/raftlock/internal/storagetest"
)

// The working directory is a link, so ".." is the parent of its target.
func TestCreateBehindALink(t *testing.T) {
	root := t.TempDir()
	target, link := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	if err := errors.Join(os.MkdirAll(target, 0o700), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	s, err := Create(Config{Dir: "../data"})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Behind a link, the kernel and filepath.Join take ".." for different directories.
func TestPathWithALinkAndTwoDots(t *testing.T) {
	root := t.TempDir()
	target, link := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	must(t, errors.Join(os.MkdirAll(target, 0o700), os.Symlink(target, link)))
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
