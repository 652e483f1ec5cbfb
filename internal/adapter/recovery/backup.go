package recovery

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/dirtree"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// copyAttempts is how often Backup copies a directory that changes meanwhile.
const copyAttempts = 5

const (
	// scratchPrefix begins the name of a backup's temporary directory.
	scratchPrefix = ".raftlock-backup-"
	// staleAfter is far longer than a backup takes. A younger directory may be in use.
	staleAfter = 12 * time.Hour
)

// Backup writes what a data directory knows to a file, which is a snapshot. The member may
// run. An older file of that name is replaced only by a whole new one. It returns how many
// locks are held. It needs room for a copy of the directory beside the file.
func Backup(ctx context.Context, dir, file string) (held int, err error) {
	if !walstore.HasCluster(dir) {
		return 0, noMember(dir)
	}
	return replace(dir, file, func(whole string) (s *logstate.State, err error) {
		for attempt := 0; attempt < copyAttempts && s == nil && ctx.Err() == nil; attempt++ {
			s, err = readCopy(dir, filepath.Join(filepath.Dir(whole), "copy"))
		}
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, codec.Advise(err))
		}
		return s, write(whole, func(w io.Writer) error { return s.Table.View().WriteSnapshot(w, s.Header) })
	})
}

// Receive is Backup for a snapshot that fetch writes. It reads the snapshot back before it keeps it.
func Receive(file string, fetch func(io.Writer) error) (held int, err error) {
	return replace("", file, func(whole string) (*logstate.State, error) {
		if err := write(whole, fetch); err != nil {
			return nil, err
		}
		return readBackup(whole)
	})
}

// replace lets fill write a backup in a temporary directory, and then renames it to file.
// dir is the data directory that is read, or "".
func replace(dir, file string, fill func(whole string) (*logstate.State, error)) (held int, err error) {
	if old, err := os.Lstat(file); err == nil && !old.Mode().IsRegular() { // such as /dev/stdout
		return 0, fmt.Errorf("%s is not a regular file, and the backup would replace it: give another name", file)
	}
	parent, name := filepath.Split(file) // filepath.Dir misreads ".." behind a symbolic link
	if parent, err = filepath.EvalSymlinks(cmp.Or(parent, ".")); err != nil {
		return 0, unwritable(file, err)
	}
	if walstore.IsReserved(dir, parent, name) {
		return 0, fmt.Errorf("%s belongs to a member: write the backup outside its data directory", file)
	}
	removeStale(parent)
	scratch, err := os.MkdirTemp(parent, scratchPrefix)
	if err != nil {
		return 0, unwritable(file, err)
	}
	defer func() { err = errors.Join(err, dirtree.Remove(scratch)) }()
	whole := filepath.Join(scratch, "backup")
	s, err := fill(whole)
	if err != nil {
		return 0, err
	}
	return s.Table.HeldCount(), walstore.Rename(whole, filepath.Join(parent, name))
}

func unwritable(file string, err error) error {
	return fmt.Errorf("cannot write the backup %s: %w; choose an existing directory that this user can write to", file, err)
}

// removeStale removes the temporary directories that killed backups have left in parent.
// A failure must not cost the backup, so it is ignored.
func removeStale(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		if !entry.IsDir() || !strings.HasPrefix(entry.Name(), scratchPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > staleAfter {
			_ = dirtree.Remove(filepath.Join(parent, entry.Name()))
		}
	}
}

// readCopy reads a directory that may be in use, by way of a copy.
func readCopy(dir, scratch string) (*logstate.State, error) {
	if err := errors.Join(dirtree.Remove(scratch), os.Mkdir(scratch, 0o700)); err != nil {
		return nil, err
	}
	if err := walstore.Copy(dir, scratch); err != nil {
		return nil, err
	}
	disk, err := walstore.Open(walstore.Config{Dir: scratch})
	if err != nil {
		return nil, err
	}
	defer func() { _ = disk.Close() }() // the copy is deleted
	s, _, err := logstate.Read(disk)
	return s, err
}

func write(name string, content func(io.Writer) error) error {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = content(file); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// Target is the member that Restore makes.
type Target struct {
	Dir, Name string
	// ClusterName is the one in the members' configuration. Default "raftlock".
	ClusterName string
	// Members are the names of all members. Default: those in the backup.
	Members []string
}

// Restore makes the first data directory of a new cluster from a backup. Without a file it
// begins with no locks, and with a new cluster id. The directory must be empty or missing.
// If the process dies while it writes, no member starts on the directory: call Restore again.
func Restore(ctx context.Context, file string, to Target, o Options) (_ Report, err error) {
	old, err := readBackup(file)
	if err == nil {
		err = to.check(old)
	}
	if err != nil {
		return Report{}, err
	}
	self := storage.MemberID{NodeID: startup.RandomID()}
	self.Incarnation = self.NodeID
	next, report, err := old.Successor(to.Name, self, o)
	report.DueJobs = old.DueJobs(o.Now)
	if err != nil || o.DryRun {
		return report, err
	}
	disk, err := walstore.Create(walstore.Config{Dir: to.Dir})
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	id := storage.Identity{Name: to.Name, ClusterName: cmp.Or(to.ClusterName, "raftlock")}
	if err := next.WriteFirst(ctx, disk, id, slices.Sorted(slices.Values(append([]string{to.Name}, report.Others...)))); err != nil {
		return Report{}, err
	}
	return report, disk.Finish()
}

func readBackup(name string) (*logstate.State, error) {
	if name == "" {
		return logstate.Empty(startup.RandomID()), nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	s, err := logstate.ReadSnapshot(bufio.NewReader(file))
	if errors.Is(err, codec.ErrMalformed) {
		err = fmt.Errorf("%w; use a complete file from `raftlock backup`", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a backup that this version can read: %w", name, codec.Advise(err))
	}
	return s, nil
}

// check refuses a target that cannot be. It gives the state the target's members.
func (to *Target) check(s *logstate.State) error {
	if len(to.Members) > 0 {
		s.Header.Members.Members = nil
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(to.Members))) {
		if why := membership.BadName(name); why != "" {
			return fmt.Errorf("member %q: %s", name, why)
		}
		s.Header.Members.Members = append(s.Header.Members.Members, membership.Member{Name: name})
	}
	if s.Header.Members.Find(to.Name) == nil {
		var names []string
		for _, m := range s.Header.Members.Members {
			names = append(names, m.Name)
		}
		return fmt.Errorf("%q is not among the members %v", to.Name, names)
	}
	return walstore.CanCreate(to.Dir)
}
