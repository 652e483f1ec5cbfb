package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// A data directory may also hold files of the host. So a file is deleted only if it has exactly a
// name that this package or etcd's code gives: one of these, segmentName or snapshotName.
var (
	scratchName         = regexp.MustCompile(`^((0|1|probe)\.tmp|\.touch)$`) // a segment that is allocated ahead, or a test of the disk
	partialSnapshotName = regexp.MustCompile(`^[0-9a-f]{16}-[0-9a-f]{16}\.snap\.[0-9]+\.tmp$`)
	brokenLogName       = regexp.MustCompile(`^wal\.new\.broken\.[0-9.]+$`) // a log that etcd's code could not finish
)

// readOptionalDir lists a directory that may be missing. On Windows, os.ReadDir also reports
// fs.ErrNotExist for a file in the directory's place.
func readOptionalDir(dir string) ([]fs.DirEntry, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return os.ReadDir(dir)
}

// refuseForeignFiles returns an error if the directory of a log cannot be removed as a whole. Other
// files cannot stay there, because a new log is renamed into its place.
func refuseForeignFiles(dir string) error {
	files, err := readOptionalDir(dir)
	for _, file := range files {
		if name := file.Name(); file.IsDir() || !segmentName.MatchString(name) && !scratchName.MatchString(name) {
			return fmt.Errorf("unexpected file %q in the log directory: move it, or give raftlock its own directory", filepath.Join(dir, name))
		}
	}
	return err
}

// eraseSnapshots removes all snapshots, and their directory unless it has other files.
func (s *Store) eraseSnapshots() error {
	files, err := readOptionalDir(s.snapshotDir())
	for _, file := range files {
		if snapshotName.MatchString(file.Name()) || partialSnapshotName.MatchString(file.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(s.snapshotDir(), file.Name())), syncDir(s.snapshotDir()))
		}
	}
	if info, _ := os.Lstat(s.snapshotDir()); info != nil && info.IsDir() { // a file or a link is the host's
		_ = os.Remove(s.snapshotDir()) // it fails unless the directory is empty
	}
	return err
}
