package walstore

import (
	"errors"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// claim keeps other processes, and the system's cleaner, out of a scratch directory or a mirror.
type claim struct {
	dir          string
	owner        *fileutil.LockedFile
	admitCleaner func() error
}

// claimDir opens the owner's file with the given flag, and locks it.
func claimDir(dir string, flag int) (*claim, error) {
	owner, err := tryLockFile(filepath.Join(dir, scratchOwner), flag|os.O_RDWR)
	if err != nil {
		return nil, err
	}
	admitCleaner, err := keepCleanerOut(dir)
	if err != nil {
		return nil, errors.Join(err, owner.Close())
	}
	return &claim{dir, owner, admitCleaner}, nil
}

// claimDead returns nil if the directory has no data, or its process lives.
func claimDead(dir string) *claim {
	if found, _ := exists(filepath.Join(dir, scratchData)); !found {
		return nil
	}
	c, _ := claimDir(dir, 0)
	return c
}

func (c *claim) data() string { return filepath.Join(c.dir, scratchData) }

func (c *claim) release() error { return errors.Join(c.admitCleaner(), c.owner.Close()) }

// remove renames the data first, so that nobody adopts a part of it.
func (c *claim) remove() error {
	_ = os.Rename(c.data(), filepath.Join(c.dir, "removed")) // RemoveAll reports what is left
	return errors.Join(c.release(), os.RemoveAll(c.dir))
}
