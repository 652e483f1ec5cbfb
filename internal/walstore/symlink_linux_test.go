package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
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
