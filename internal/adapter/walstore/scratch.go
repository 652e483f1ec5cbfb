package walstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// A scratch directory is NAME-RANDOM in a directory of the user, who alone can enter it. It has a file that its
// process keeps locked, and the data directory. Nobody looks at one without the latter, so making and
// removing it need no other lock.
const scratchOwner, scratchData = "owner", "data"

// Scratch is a data directory that ends with its instance.
type Scratch struct {
	dir   string
	owner *fileutil.LockedFile
}

// ScratchPlaces are where scratch directories may be, the best first. Systems clean their temporary directory while programs run.
func ScratchPlaces() (places []string) {
	if cache, err := os.UserCacheDir(); err == nil {
		places = append(places, filepath.Join(cache, "raftlock"))
	}
	return append(places, filepath.Join(os.TempDir(), fmt.Sprint("raftlock-", max(os.Getuid(), 0))))
}

// OpenScratch returns a directory in the first place that is writable. It adopts one of a dead process
// with the same name, if adopts accepts its instance's state. It removes the other dead ones that it has looked at.
func OpenScratch(places []string, name string, adopts func(state []byte) bool) (*Scratch, error) {
	var errs []error
	for _, place := range places {
		s, err := openScratchIn(place, name, adopts)
		if err == nil {
			return s, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func openScratchIn(place, name string, adopts func(state []byte) bool) (*Scratch, error) {
	if err := os.MkdirAll(place, fileutil.PrivateDirMode); err != nil {
		return nil, err
	}
	info, err := os.Lstat(place)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() || !isPrivate(info) {
		return nil, fmt.Errorf("%s is not a directory of this user, or others can write to it", place)
	}
	entries, err := os.ReadDir(place)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), name+"-") {
			continue
		}
		if s := adoptScratch(filepath.Join(place, entry.Name()), adopts); s != nil {
			return s, nil
		}
	}
	return makeScratch(place, name)
}

// adoptScratch returns nil if the directory is in use, or of no use.
func adoptScratch(dir string, adopts func(state []byte) bool) *Scratch {
	s := &Scratch{dir: dir}
	if found, _ := exists(s.Dir()); !found {
		return nil
	}
	var err error
	if s.owner, err = tryLockFile(filepath.Join(dir, scratchOwner), os.O_RDWR); err != nil {
		return nil
	}
	if state, err := loadInstanceState(filepath.Join(s.Dir(), instanceName)); err == nil && state != nil && adopts(state) {
		return s
	}
	_ = s.Close() // if it stays, it only takes space
	return nil
}

func makeScratch(place, name string) (*Scratch, error) {
	dir, err := os.MkdirTemp(place, name+"-")
	if err != nil {
		return nil, err
	}
	s := &Scratch{dir: dir}
	if s.owner, err = tryLockFile(filepath.Join(dir, scratchOwner), os.O_CREATE|os.O_RDWR); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := os.Mkdir(s.Dir(), fileutil.PrivateDirMode); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Dir is the data directory.
func (s *Scratch) Dir() string { return filepath.Join(s.dir, scratchData) }

// Close removes the directory. It renames the data first, so that nobody adopts a part of it.
func (s *Scratch) Close() error {
	_ = os.Rename(s.Dir(), filepath.Join(s.dir, "removed")) // RemoveAll reports what is left
	return errors.Join(s.owner.Close(), os.RemoveAll(s.dir))
}
