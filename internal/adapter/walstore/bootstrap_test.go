package walstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/storagetest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A copy of the directory at every step of Bootstrap loads as before the call or
// as after it, and goes on from there.
func TestBootstrapCrashesAnywhere(t *testing.T) {
	testsize.NeedsUnix(t, "copying a log segment while it is being created")
	t.Parallel()
	before, after := loadedBare(), loadedStarted(t)
	for _, leftovers := range []bool{false, true} {
		dir, copies := testsize.MemoryDir(t), testsize.MemoryDir(t)
		if leftovers {
			must(t, os.CopyFS(dir, os.DirFS(unfinished(t))))
		}
		var steps []string
		record := func(step string) {
			copyDir(t, dir, filepath.Join(copies, fmt.Sprint(len(steps))))
			steps = append(steps, step)
		}
		s := open(t, dir)
		_, err := s.Load()
		must(t, err)
		if !leftovers {
			must(t, s.SaveIdentity(storagetest.Bare()))
		}
		record("began")
		s.trace = record
		must(t, s.Bootstrap(storagetest.ID()))
		record("returned")
		must(t, s.Close())

		decided := false
		for i, step := range steps {
			dir := filepath.Join(copies, fmt.Sprint(i))
			found, err := tryLoad(t, dir)
			if err != nil {
				t.Fatalf("crash after %q: %v", step, err)
			}
			decided = decided || step == "renamed "+identityName
			want := before
			if decided {
				want = after
			}
			if got := storagetest.Text(found); got != want {
				t.Fatalf("crash after %q: loaded\n%s\nwant\n%s", step, got, want)
			}
			goesOn(t, dir, decided)
		}
		if !decided || len(steps) < 9 {
			t.Errorf("steps %q", steps)
		}
	}
}

// If etcd's code cannot sync the name of a new log, it keeps that log under a name with the time.
// A supervisor repeats the start, and each failure would take the room of one more segment.
func TestBootstrapRemovesALogThatEtcdHasSetAside(t *testing.T) {
	t.Parallel()
	dir := unfinished(t)
	made := filepath.Join(dir, newWALName)
	must(t, os.Rename(made, made+".broken.20260102.150405.999999"))
	goesOn(t, dir, false)
}

// goesOn bootstraps if need be, appends, and loads.
func goesOn(t *testing.T, dir string, started bool) {
	t.Helper()
	s, _ := storagetest.Load(t, diskAt(dir))
	if !started {
		must(t, s.Bootstrap(storagetest.ID()))
	}
	must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2, "a")))
	must(t, s.Close())
	found, err := tryLoad(t, dir)
	if err != nil || len(found.Entries) != 1 {
		t.Fatalf("loaded\n%s, %v", storagetest.Text(found), err)
	}
	for name := range readDir(t, dir) {
		if strings.HasPrefix(name, newWALName) {
			t.Errorf("%s was left behind", name)
		}
	}
}

// unfinished is a directory whose identity has no members, beside a log, half a
// log, and a log of a node that Bootstrap had given another id.
func unfinished(t *testing.T) (dir string) {
	t.Helper()
	w := &logWriter{}
	w.raw(4, 0, nil)
	other := testHeader()
	other.nodeID++
	w.record(1, other.encode())
	beginAfterHeader(w, testConf())
	dir = writeDir(t, map[string][]byte{firstSegment: w.buf, "0000000000000007-0000000000000009.wal": w.buf[:40], "0.tmp": {1}})
	file, err := encodeIdentity(storagetest.Bare())
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, identityName), file, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, identityName+tmpSuffix), file[:20], 0o600))
	for _, name := range []string{newWALName, newWALName + tmpSuffix} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name, firstSegment), w.buf[:100], 0o600))
	}
	return dir
}

func loadedBare() string {
	bare := storagetest.Bare()
	return storagetest.Text(raftlock.Recovered{Identity: &bare})
}

func loadedStarted(t *testing.T) string {
	t.Helper()
	dir := testsize.MemoryDir(t)
	must(t, storagetest.Started(t, diskAt(dir)).Close())
	found, err := tryLoad(t, dir)
	must(t, err)
	return storagetest.Text(found)
}

// So does a crash while Bootstrap is taken back.
func TestBootstrapIsTakenBackOverACrash(t *testing.T) {
	dir, copies := testsize.MemoryDir(t), testsize.MemoryDir(t)
	must(t, storagetest.Started(t, diskAt(dir)).Close())
	s := open(t, dir)
	_, err := s.Load()
	must(t, err)
	steps := 0
	s.trace = func(string) {
		copyDir(t, dir, filepath.Join(copies, fmt.Sprint(steps)))
		steps++
	}
	must(t, s.SaveIdentity(storagetest.Bare()))
	for i, want := range []string{loadedStarted(t), loadedBare()} {
		at := filepath.Join(copies, fmt.Sprint(i))
		found, err := tryLoad(t, at)
		if err != nil || storagetest.Text(found) != want {
			t.Errorf("crash at step %d: loaded\n%s, %v, want\n%s", i, storagetest.Text(found), err, want)
		}
		goesOn(t, at, i == 0)
	}
}

// The lock goes with the directory. A directory that the store made again would have none, and
// one that is there again may belong to another process.
func TestFirstStartEndsIfItsDirectoryIsDeleted(t *testing.T) {
	testsize.NeedsUnix(t, "deleting an open file")
	for name, write := range map[string]func(*Store) error{
		"Bootstrap":    func(s *Store) error { return s.Bootstrap(storagetest.ID()) },
		"Join":         func(s *Store) error { return s.Join(storagetest.Joined()) },
		"SaveIdentity": func(s *Store) error { return s.SaveIdentity(storagetest.Bare()) },
	} {
		for others := range 2 {
			dir := testsize.MemoryDir(t)
			s := open(t, dir)
			_, err := s.Load()
			must(t, err)
			must(t, s.SaveIdentity(storagetest.Bare()))
			must(t, os.RemoveAll(dir))
			if others > 0 {
				open(t, dir)
			}
			err = write(s)
			if files, _ := os.ReadDir(dir); err == nil || len(files) != others { // each has made a LOCK
				t.Errorf("%s beside %d other stores: %v, and the directory has %v", name, others, err, files)
			}
		}
	}
}

// A second cluster takes Started back as it ends. Without that, it would grant locks at its next
// start. But it must not write over the right directory, which the operator may have put back.
func TestStartedIsTakenBackWithoutTheLock(t *testing.T) {
	testsize.NeedsUnix(t, "deleting an open file")
	for _, putBack := range []bool{false, true} {
		dir := testsize.MemoryDir(t)
		s := open(t, dir)
		_, err := s.Load()
		must(t, err)
		id := storagetest.ID()
		id.Started = true
		must(t, errors.Join(s.SaveIdentity(storagetest.Bare()), s.Bootstrap(id)))
		must(t, os.Remove(filepath.Join(dir, lockName)))
		if putBack {
			other := id
			other.ClusterID++
			file, err := encodeIdentity(other)
			must(t, errors.Join(err, writeSynced(s.identityPath(), file)))
		}
		id.Started = false
		if err := s.SaveIdentity(id); (err != nil) != putBack {
			t.Errorf("another directory: %t, but the error is %v", putBack, err)
		}
	}
}

// A volume is mounted late, over the directory on which a member has started. That member
// must not remove or replace the volume's snapshots, or put a segment into its log.
func TestRunningStoreSparesADirectoryThatReplacesItsOwn(t *testing.T) {
	snapshot := func(s *Store, index uint64) error {
		if err := writeCommitted(s, storagetest.Meta(index, 2)); err != nil {
			return err
		}
		return s.SaveSnapshot(storagetest.Meta(index, 2))
	}
	member := func(dir string, cluster uint64) *Store {
		s, id := open(t, dir), storagetest.ID()
		id.ClusterID, id.Started = cluster, true
		_, err := s.Load()
		must(t, errors.Join(err, s.SaveIdentity(storagetest.Bare()), s.Bootstrap(id)))
		must(t, s.Append(storagetest.Hard(2, 7, 4), storagetest.Entries(2, 2, "a", "b", "c")))
		return s
	}
	for name, write := range map[string]func(*Store) error{
		"Append":          func(s *Store) error { return s.Append(nil, storagetest.Entries(2, 5, strings.Repeat("x", 64<<10))) },
		"CreateSnapshot":  func(s *Store) error { return writeCommitted(s, storagetest.Meta(3, 2)) },
		"SaveSnapshot":    func(s *Store) error { return s.SaveSnapshot(storagetest.Meta(4, 2)) },
		"InstallSnapshot": func(s *Store) error { return s.InstallSnapshot(storagetest.Meta(9, 2), storagetest.Hard(2, 7, 9)) },
	} {
		root := testsize.MemoryDir(t)
		dir, volume := filepath.Join(root, "data"), filepath.Join(root, "volume")
		right := member(volume, 1)
		must(t, errors.Join(snapshot(right, 2), snapshot(right, 3), right.Close()))
		want, err := tryLoad(t, volume)
		must(t, errors.Join(err, writeSynced(filepath.Join(volume, walName, "0.tmp"), nil))) // as after a crash

		s := member(dir, 2)
		must(t, errors.Join(writeCommitted(s, storagetest.Meta(4, 2)), writeCommitted(s, storagetest.Meta(9, 2))))
		must(t, errors.Join(os.Rename(dir, filepath.Join(root, "hidden")), os.Rename(volume, dir)))
		if err := write(s); err == nil {
			t.Errorf("%s succeeds in the directory of another store", name)
		}
		_ = s.Close() // only the directory counts
		if got, err := tryLoad(t, dir); err != nil || storagetest.Text(got) != storagetest.Text(want) {
			t.Errorf("after %s, the directory has %s: %v", name, storagetest.Text(got), err)
		}
	}
}

// A crash within SaveIdentity leaves the earlier identity or the later one.
func TestSaveIdentityCrashesAnywhere(t *testing.T) {
	dir, copies := testsize.MemoryDir(t), testsize.MemoryDir(t)
	s := open(t, dir)
	_, err := s.Load()
	must(t, err)
	must(t, s.SaveIdentity(storagetest.Bare()))
	proposed := storagetest.Bare()
	proposed.ClusterID = 5
	var steps []string
	s.trace = func(step string) {
		copyDir(t, dir, filepath.Join(copies, fmt.Sprint(len(steps))))
		steps = append(steps, step)
	}
	must(t, s.SaveIdentity(proposed))
	for i, want := range []uint64{0, 5} {
		found, err := tryLoad(t, filepath.Join(copies, fmt.Sprint(i)))
		if err != nil || found.Identity.ClusterID != want {
			t.Errorf("crash after %q: %+v, %v, want cluster id %d", steps[i], found.Identity, err, want)
		}
	}
}
