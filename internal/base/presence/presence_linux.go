package presence

import (
	"hash/fnv"
	"io"
	"iter"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A Mark is a read lock on one byte of each directory above the file. The offset follows from the rest of the path,
// and from the record's name. So the mark outlasts a deletion of the file or of any of those directories, and a
// container that mounts one of them elsewhere sees it too. Nothing can conflict with it, because no directory
// can be opened for writing. The lock belongs to its descriptor, so instances of one process tell each other apart.
type Mark struct{ dirs map[string]*os.File }

// locksAbove yields each directory above a file, and the lock in it.
func locksAbove(file, name string, kind int16) iter.Seq2[string, *unix.Flock_t] {
	return func(yield func(string, *unix.Flock_t) bool) {
		offset := fnv.New64a()
		_, _ = io.WriteString(offset, name) // it never fails
		for ; filepath.Dir(file) != file; file = filepath.Dir(file) {
			_, _ = io.WriteString(offset, "/"+filepath.Base(file))
			if !yield(filepath.Dir(file), &unix.Flock_t{Type: kind, Start: int64(offset.Sum64() >> 2), Len: 1}) {
				return
			}
		}
	}
}

// Set marks the instance as present at a record of that file. It may be repeated, and then follows replaced directories.
func (m *Mark) Set(file, name string) {
	if m.dirs == nil {
		m.dirs = map[string]*os.File{}
	}
	for path, lock := range locksAbove(file, name, unix.F_RDLCK) {
		dir, err := os.Open(path)
		if err != nil {
			continue // the other directories have to do
		}
		_ = unix.FcntlFlock(dir.Fd(), unix.F_OFD_SETLK, lock) // if it fails, so does IsAlone
		if old := m.dirs[path]; old != nil {
			_ = old.Close() // it was only read
		}
		m.dirs[path] = dir
	}
}

// IsAlone reports whether it is certain that no mark is set at that record, not even this one.
func IsAlone(file, name string) bool {
	for path, lock := range locksAbove(file, name, unix.F_WRLCK) {
		dir, err := os.Open(path)
		if err != nil {
			return false
		}
		err = unix.FcntlFlock(dir.Fd(), unix.F_OFD_GETLK, lock)
		_ = dir.Close() // it was only read
		if err != nil || lock.Type != unix.F_UNLCK {
			return false
		}
	}
	return filepath.IsAbs(file) && showsAllMarks(file)
}

// Clear removes the mark.
func (m *Mark) Clear() {
	for _, dir := range m.dirs {
		_ = dir.Close() // it was only read
	}
	m.dirs = nil
}
