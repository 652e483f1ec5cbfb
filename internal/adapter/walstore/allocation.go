package walstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
)

// etcd's code allocates the next segment ahead, and gives up for good at the first failure.
// It returns that error only when the present segment is full, which may be days later.
// Only opening the log again makes it try again.

// prepareWrite comes before each change of the log, while the ledger still matches it. To wait for
// the old error would not do: it looks like that of a failed fsync, which must stay final.
func (s *Store) prepareWrite() error {
	if err := s.checkOwner(); err != nil {
		return err
	}
	if s.allocationFailed.Load() && s.hasRoomForSegment() {
		return s.reopenWAL()
	}
	return nil
}

// isSegmentNotCreated reports whether Save has failed because the next segment's file could not
// be created. etcd's code does not log that. All records are durable by then.
func isSegmentNotCreated(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && failed.Op == "open" && filepath.Ext(failed.Path) == tmpSuffix
}

// hasRoomForSegment allocates a segment as a test, because the free space says nothing about
// quotas. Call it only after etcd's code has given up.
func (s *Store) hasRoomForSegment() bool {
	if s.removeAllocated() != nil { // a failed allocation may keep what it got
		return false
	}
	if free := FreeBytes(s.walDir()); free >= 0 && free < wal.SegmentSizeBytes {
		return false
	}
	path := filepath.Join(s.walDir(), "probe"+tmpSuffix)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, fileutil.PrivateFileMode)
	if err != nil {
		return false
	}
	return errors.Join(fileutil.Preallocate(file, wal.SegmentSizeBytes, true), file.Close(), os.Remove(path)) == nil
}

func (s *Store) reopenWAL() error {
	if err := s.closeWAL(); err != nil {
		return err
	}
	if _, err := s.readWAL(s.newest()); err != nil {
		return err
	}
	s.log.Info("wal: the disk has room for the next segment again")
	return nil
}
