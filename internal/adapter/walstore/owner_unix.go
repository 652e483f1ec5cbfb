//go:build unix

package walstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// KeepOwner is for a command that may write to another user's data directory, as under sudo. Call
// it first, and finish when the store is closed. finish gives that user the files that the command
// has made. It returns a warning if the member may be unable to open a file, or else "".
func KeepOwner(dir string) (finish func() (warning string)) {
	dir = filepath.Clean(dir) // as openDir does
	self, before := uint32(os.Geteuid()), callersFiles(dir)
	since := time.Now().Add(-time.Minute) // a file server has its own clock
	var owner unix.Stat_t
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		if unix.Fstat(fd, &owner) == nil && owner.Uid == 0 { // the root of a volume, which the member may write to as a group
			_ = unix.Fstatat(fd, identityName, &owner, unix.AT_SYMLINK_NOFOLLOW) // without a member, it stays root's
		}
	}
	return func() string {
		if err == nil {
			defer func() { _ = unix.Close(fd) }() // it was only read
		}
		left := callersFiles(dir)
		if owner.Uid == 0 || owner.Uid == self {
			if self != 0 || slices.Contains(before, identityName) || !slices.Contains(left, identityName) {
				return ""
			}
			return fmt.Sprintf("WARNING: the files in %q belong to root. If the member runs as another user, first give it that directory with chown -R.\n", dir)
		}
		left = slices.DeleteFunc(left, func(name string) bool { return !slices.Contains(before, name) && give(fd, name, &owner, since) == nil })
		if len(left) == 0 {
			return ""
		}
		return fmt.Sprintf("WARNING: the member runs as user %d, and may be unable to open %s in %q. First give it these files with chown.\n", owner.Uid, strings.Join(left, ", "), dir)
	}
}

// callersFiles lists the store's files and directories that belong to this process's user.
func callersFiles(dir string) []string {
	names := []string{lockName, restoringName, identityName, identityName + tmpSuffix}
	for _, part := range []string{walName, newWALName, snapshotsName} {
		names = append(names, part)
		files, _ := os.ReadDir(filepath.Join(dir, part)) // it may be missing
		for _, file := range files {
			if name := file.Name(); segmentName.MatchString(name) || scratchName.MatchString(name) || snapshotName.MatchString(name) {
				names = append(names, part+"/"+name)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		var file unix.Stat_t
		return unix.Lstat(filepath.Join(dir, name), &file) != nil || int(file.Uid) != os.Geteuid() || file.Mode&unix.S_IFMT == unix.S_IFLNK
	})
}

// give changes the owner of a file below the directory dir. The other user may replace any name
// meanwhile, so give follows no symbolic link, and refuses a file that has a second name, or that
// this process's user has not written since a time: it may have been moved here.
func give(dir int, name string, owner *unix.Stat_t, since time.Time) error {
	first, rest, nested := strings.Cut(name, "/")
	fd, err := unix.Openat(dir, first, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // nothing was written
	if nested {
		return give(fd, rest, owner, since)
	}
	var file unix.Stat_t
	switch err := unix.Fstat(fd, &file); {
	case err != nil:
		return err
	case file.Nlink > 1 && file.Mode&unix.S_IFMT != unix.S_IFDIR:
		return errors.New("the file has a second name")
	case int(file.Uid) != os.Geteuid() || time.Unix(file.Mtim.Unix()).Before(since):
		return errors.New("the command has not made the file")
	}
	return errors.Join(unix.Fchown(fd, int(owner.Uid), int(owner.Gid)), unix.Fsync(fd))
}
