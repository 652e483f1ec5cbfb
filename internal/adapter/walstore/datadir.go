package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// The names within a data directory. Part of the disk format, do not change.
const (
	lockName       = "LOCK"
	restoringName  = "RESTORING"
	identityName   = "member.json"
	walName        = "wal"
	newWALName     = "wal.new"
	snapshotsName  = "snapshots"
	snapshotSuffix = ".snap"
	tmpSuffix      = ".tmp"
)

// HasCluster reports whether a directory holds a member that belongs to a cluster.
// It changes nothing, and may be called while the member runs. If it cannot tell, it
// says yes: Open finds out what is wrong.
func HasCluster(dir string) bool {
	file, err := readWhole(filepath.Join(dir, identityName))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	id, err2 := decodeIdentity(file)
	return err != nil || err2 != nil || id.ClusterID != 0
}

// Owner returns the name of the member that a directory belongs to. It is "" if there is
// none, or if that cannot be read. It changes nothing.
func Owner(dir string) string {
	file, _ := readWhole(filepath.Join(dir, identityName)) // without it there is no identity
	id, _ := decodeIdentity(file)
	return id.Name
}

// IsReserved reports whether parent/name is reserved for the member in dir, or for another
// one in whose directory it lies. parent must have no symbolic links.
func IsReserved(dir, parent, name string) bool {
	own := []string{lockName, restoringName, identityName, identityName + tmpSuffix, walName, newWALName, snapshotsName}
	if Owner(parent) != "" && slices.Contains(own, name) {
		return true
	}
	for _, member := range []string{dir, filepath.Join(parent, "..")} {
		for _, part := range []string{walName, snapshotsName} {
			if isSameFile(parent, filepath.Join(member, part)) && Owner(member) != "" {
				return true
			}
		}
	}
	return isSameFile(filepath.Join(parent, name), filepath.Join(dir, identityName)) // that may be a link
}

func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(first, second)
}

// dirLock keeps other stores out of a directory.
type dirLock struct {
	file         *fileutil.LockedFile // LOCK
	info         fs.FileInfo          // of file
	unlockItself func() error
}

// lockDir makes the directory durable if it is missing and takes its locks. They
// belong to open files, so that a second Store of the same process is
// refused like one of another.
func lockDir(dir string) (dirLock, error) {
	if err := makeDir(dir); err != nil {
		return dirLock{}, advise(err)
	}
	lock, err := lockSoon(func() (dirLock, error) { return tryLockDir(dir) })
	if errors.Is(err, fileutil.ErrLocked) {
		return dirLock{}, inUse(dir)
	}
	if unopened, ok := errors.AsType[*fs.PathError](err); ok { // without the name of etcd's function
		return dirLock{}, advise(unopened)
	}
	if err != nil {
		return dirLock{}, advise(fmt.Errorf("lock %s: %w", dir, err))
	}
	return lock, nil
}

func tryLockDir(dir string) (dirLock, error) {
	file, err := tryLockFile(filepath.Join(dir, lockName), os.O_CREATE|os.O_RDWR)
	if err != nil {
		return dirLock{}, err
	}
	info, err := file.Stat()
	if err != nil {
		return dirLock{}, errors.Join(err, file.Close())
	}
	unlock, err := lockItself(dir)
	if err != nil {
		return dirLock{}, errors.Join(err, file.Close())
	}
	return dirLock{file, info, unlock}, nil
}

// checkLock returns an error if the directory has lost the file that this store has locked.
// etcd's code would make a deleted directory again, and nothing would keep a second process out.
func (s *Store) checkLock() error {
	found, err := os.Stat(filepath.Join(s.dir, lockName))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(s.lock.info, found) {
		if s.unsynced { // its instance needs no restart
			return errScratchLost
		}
		return fmt.Errorf("the data directory %s, or its %s, was deleted or replaced while in use: restart the member", s.dir, lockName)
	}
	return err
}

// refuseOpenLog returns ErrLocked if another store has the log open. That can happen if LOCK was deleted,
// and the other store has not locked the directory itself.
// etcd's own check comes too late: our repairs would already have cut off the other store's write.
//
// A new segment is unlocked for a moment, so refuseOpenLog tries all segments. It lists them
// for each try, because the other store may have moved on to newer ones.
func (s *Store) refuseOpenLog() error {
	_, err := lockSoon(func() (none struct{}, _ error) {
		segments, _ := listSegments(s.walDir()) // the scan reports what is wrong with them
		for _, seg := range segments {
			file, err := tryLockFile(seg.path, os.O_RDWR)
			if errors.Is(err, fileutil.ErrLocked) {
				return none, err
			}
			if err == nil {
				_ = file.Close() // nothing was written
			}
		}
		return none, nil
	})
	if err != nil {
		return inUse(s.dir)
	}
	return nil
}

// makeDir makes dir and its missing parents, and each name durable in its
// parent: a log that is fsynced in a directory that is not can vanish whole.
func makeDir(dir string) error {
	dir = Absolute(dir)
	if opened, _ := exists(filepath.Join(dir, lockName)); opened {
		return nil
	}
	return makeEach(dir)
}

// Absolute returns a path that leads to dir also after the host changes its working directory.
// filepath.Abs would not do: behind a symbolic link, it takes ".." for another directory.
func Absolute(dir string) string {
	if dir == "" || os.IsPathSeparator(dir[0]) || filepath.VolumeName(dir) != "" {
		return dir
	}
	working, err := os.Getwd()
	if err == nil {
		working, err = filepath.EvalSymlinks(working)
	}
	if err != nil {
		return dir // it may work, although this process cannot look at the parents
	}
	return filepath.Join(working, dir)
}

// makeEach syncs each name before it makes the next. So a start that ends here leaves
// only the last name in doubt.
func makeEach(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == parent {
		if err := os.MkdirAll(dir, fileutil.PrivateDirMode); err != nil { // it says why this is no directory
			return err
		}
		return syncFoundName(dir)
	}
	if err := makeEach(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, fileutil.PrivateDirMode); err != nil { // another member may make it, too
		return err
	}
	return syncDir(parent)
}

// syncFoundName syncs the name of a directory that was there already: a start may have ended
// before its sync. Or the operator has made the directory, in a parent that this process
// cannot sync. So it returns only the errors of a disk that fails.
func syncFoundName(dir string) error {
	if err := syncDir(filepath.Dir(dir)); errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return nil
}

// replaceFile makes path hold data, durably, or leaves it as it was. trace is
// told of each step.
func replaceFile(path string, data []byte, trace func(string)) error {
	tmp := path + tmpSuffix
	if err := writeSynced(tmp, data); err != nil {
		return err
	}
	trace("written " + filepath.Base(tmp))
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	trace("renamed " + filepath.Base(path))
	return syncDir(filepath.Dir(path))
}

func writeSynced(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, fileutil.PrivateFileMode)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = fileutil.Fsync(file)
	}
	return errors.Join(err, file.Close())
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) error {
	file, err := fileutil.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(fileutil.Fsync(file), file.Close())
}

// Rename gives a file its new name, so that the name survives a power cut.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncDir(filepath.Dir(to))
}

// exists tells a file that is missing from one that cannot be looked at.
func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// lockSoon calls open, which locks files, and tries for half a second if one is locked.
// A child process that the host is starting keeps a copy of each open file until it runs
// its program. So a lock can outlive Close for a moment.
func lockSoon[T any](open func() (T, error)) (T, error) {
	const tries, pause = 25, 20 * time.Millisecond
	for try := 1; ; try++ {
		opened, err := open()
		if !errors.Is(err, fileutil.ErrLocked) || try == tries {
			return opened, err
		}
		<-time.After(pause)
	}
}
