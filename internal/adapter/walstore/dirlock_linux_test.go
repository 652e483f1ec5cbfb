package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock"
)

// The first store has no segment open yet, as while it reads a long log.
// A second one could acknowledge writes, and the first one would then overwrite them.
func TestSecondStoreIsRefusedAlthoughLOCKWasDeleted(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		first := open(t, dir)
		must(t, os.Remove(filepath.Join(dir, lockName)))
		second, err := Open(Config{Dir: dir})
		if err == nil {
			must(t, second.Close())
		}
		if !errors.Is(err, raftlock.ErrLocked) {
			t.Errorf("second Open: %v, want ErrLocked", err)
		}
		must(t, first.Close())
		open(t, dir)
	})
}

// The host, or flock(1), may lock the directory too.
func TestFlockOnTheDirectoryKeepsNoStoreOut(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	must(t, err)
	defer dir.Close()
	must(t, unix.Flock(int(dir.Fd()), unix.LOCK_EX))
	open(t, dir.Name())
}
