package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Others may empty the places of scratch directories at any time: a cleaner of caches, or systemd's RemoveIPC.

var errScratchLost = fmt.Errorf("the default data directory was deleted: %w", fs.ErrNotExist)

// IsLost reports whether the directory's files have been deleted. A member goes on without its locks alone.
func (d *ScratchDir) IsLost() bool {
	isMissing := func(name string) bool {
		_, err := os.Lstat(filepath.Join(d.cfg.Dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	lacksLock := isMissing(filepath.Join(instanceName, lockName)) || d.wasOpened && isMissing(lockName)
	return lacksLock && isMissing(identityName)
}

// Replace goes on in a new, empty directory, and removes what is left of this one. The member's storage must be closed.
func (d *ScratchDir) Replace() error {
	next, err := d.scratch.origin.create()
	if err != nil {
		return err
	}
	dir, err := OpenInstanceDir(next.store)
	if err != nil {
		return errors.Join(err, next.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.mirror.drop(); err != nil { // no later process may go on as the former member
		return errors.Join(err, dir.Close(), next.Close())
	}
	_ = errors.Join(d.InstanceDir.Close(), d.scratch.remove()) // the cleaner may be ahead of us
	d.scratch.moveTo(next)
	d.InstanceDir, d.wasOpened, d.mirror.dir = dir, false, d.scratch.mirrorDir()
	return nil
}

// moveTo keeps s valid for its other users.
func (s *Scratch) moveTo(next *Scratch) {
	s.claim, s.store = next.claim, next.store
	s.dataDir.Store(next.dataDir.Load())
}
