package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/raftlock/raftlock/internal/base/dirtree"
)

// Create opens a directory that a restore will fill. Open refuses the directory from now
// until Finish: a member would take a half-filled one for a first start, and grant locks
// that are still held. Create removes what an unfinished restore has left. It refuses any
// other content.
func Create(cfg Config) (*Store, error) {
	s, err := openDir(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.beginRestore(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Finish lets members start on a directory from Create. All its content must be durable.
// Call only Close afterwards. If Finish fails, Create accepts the directory again.
func (s *Store) Finish() error {
	if err := s.closeWAL(); err != nil { // its sync can fail, so it comes first
		return err
	}
	mark := filepath.Join(s.dir, restoringName)
	if err := os.Remove(mark); err != nil {
		return err
	}
	if err := syncDir(s.dir); err != nil {
		return errors.Join(err, writeSynced(mark, nil))
	}
	return nil
}

// CanCreate returns an error if Create would refuse a directory's content. It changes nothing.
func CanCreate(dir string) error {
	if restoring, err := exists(filepath.Join(dir, restoringName)); restoring || err != nil {
		return advise(err)
	}
	files, err := os.ReadDir(filepath.Clean(dir)) // as openDir does
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return advise(err)
	}
	for _, file := range files {
		if file.Name() != lockName && file.Name() != "lost+found" {
			return fmt.Errorf("%s is not empty: if it is a member's data directory, recover from it, or empty it", dir)
		}
	}
	return nil
}

func (s *Store) beginRestore() error {
	if err := CanCreate(s.dir); err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(s.dir, restoringName), nil); err != nil {
		return err
	}
	if err := errors.Join(dirtree.Remove(s.identityPath()), s.eraseSnapshots()); err != nil {
		return err
	}
	if err := s.removeUnfinished(); err != nil {
		return err
	}
	return syncDir(s.dir)
}

// refuseRestoring returns an error for a directory between Create and Finish.
func (s *Store) refuseRestoring() error {
	restoring, err := exists(filepath.Join(s.dir, restoringName))
	if restoring {
		return fmt.Errorf("the restore of %s did not finish: run raftlock restore again", s.dir)
	}
	return advise(err)
}
