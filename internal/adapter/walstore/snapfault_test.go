package walstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// The disk as it is at each step of snapshots, their naming and what is let go
// of: it loads as before the operation or as after it.
func TestSnapshotsCrashAnywhere(t *testing.T) {
	t.Parallel()
	c := newScenario(t, 60)
	dir, copies := testsize.MemoryDir(t), testsize.MemoryDir(t)
	s := open(t, dir)
	_, err := s.Load()
	must(t, err)
	done, steps := 0, []string{}
	s.trace = func(step string) {
		if done < 2 {
			return // TestBootstrapCrashesAnywhere
		}
		to := filepath.Join(copies, fmt.Sprint(len(steps)))
		copyDir(t, dir, to)
		c.check(t, to, done)
		must(t, os.RemoveAll(to))
		steps = append(steps, strings.Fields(step)[0])
	}
	for _, op := range c.ops {
		must(t, op.do(s))
		done++
	}
	must(t, s.Close())
	c.check(t, dir, done)
	slices.Sort(steps)
	if kinds := slices.Compact(slices.Clone(steps)); !slices.Equal(kinds, []string{"create", "make", "name", "remove", "rename", "save", "sync", "write"}) {
		t.Errorf("kinds of steps: %q", kinds)
	}
	if len(steps) < 40 {
		t.Errorf("%d steps", len(steps))
	}
}

// Each step fails once. What was written aside is gone, and everything else goes
// on; any other failure is final, and what was acknowledged is found again.
func TestSnapshotsWhenAStepFails(t *testing.T) {
	t.Parallel()
	c := newScenario(t, 60)
	injected := errors.New("injected")
	aside, final := 0, 0
	stride := testsize.Pick(4, 1)
	for nth := 1; ; nth += stride {
		dir := testsize.MemoryDir(t)
		s := open(t, dir)
		_, err := s.Load()
		must(t, err)
		steps, failed := 0, ""
		s.fault = func(step string) error {
			if steps++; steps == nth {
				failed = step
				return injected
			}
			return nil
		}
		done := 0
		for _, op := range c.ops {
			err := op.do(s)
			if errors.Is(err, errAside) {
				leavesNothing(t, s, failed)
				err = op.do(s) // the caller tries again
				aside++
			}
			if err != nil && !errors.Is(err, injected) {
				t.Fatalf("step %d %q: %s: %v", nth, failed, op.name, err)
			}
			if err != nil {
				final++
				if again := op.do(s); again == nil {
					t.Fatalf("step %d %q: %s works after its error", nth, failed, op.name)
				}
				break
			}
			done++
		}
		must(t, s.Close())
		c.check(t, dir, done)
		if failed == "" {
			break
		}
	}
	if stride == 1 && (aside < 20 || final < 10) || aside == 0 || final == 0 {
		t.Errorf("%d failures aside, %d final", aside, final)
	}
}

// leavesNothing checks that a snapshot that could not be written is gone before
// the next start.
func leavesNothing(t *testing.T, s *Store, step string) {
	t.Helper()
	if strings.HasPrefix(step, "remove") {
		return
	}
	for name := range readDir(t, s.dir) {
		if strings.HasPrefix(name, snapshotsName) && strings.HasSuffix(name, tmpSuffix) {
			t.Errorf("after %q failed: %s was left behind", step, name)
		}
	}
}

// A snapshot that fails is tried again. The log must not stand on a directory whose name
// a power cut can take.
func TestSnapshotDirectoryIsSyncedAfterAFailure(t *testing.T) {
	dir := testsize.MemoryDir(t)
	must(t, storagetest.Started(t, diskAt(dir)).Close())
	s := open(t, dir)
	defer s.Close()
	_, err := s.Load()
	must(t, err)
	must(t, s.Append(storagetest.Hard(2, 7, 2), storagetest.Entries(2, 2, "a")))
	syncOfParent, broken := "sync "+filepath.Base(dir), errors.New("broken")
	s.fault = func(step string) error {
		if step == syncOfParent {
			return broken
		}
		return nil
	}
	if _, err := s.CreateSnapshot(storagetest.Meta(2, 2)); !errors.Is(err, broken) {
		t.Fatalf("the first try: %v, want %v", err, broken)
	}
	synced := false
	s.fault, s.trace = nil, func(step string) { synced = synced || step == syncOfParent }
	storagetest.Commit(t, s, storagetest.Meta(2, 2), "state")
	if !synced {
		t.Error("a snapshot is committed, and the name of its directory was never synced")
	}
}

// Two sinks can have the same index. One that has failed must not remove the file of the other.
func TestFailedSinkLeavesTheFileOfAnother(t *testing.T) {
	dir, meta := testsize.MemoryDir(t), storagetest.Meta(50, 2)
	s := storagetest.Started(t, diskAt(dir)).(*Store)
	failing, err := s.CreateSnapshot(meta)
	must(t, err)
	storagetest.WriteSnapshot(t, failing, meta, "state")
	broken := errors.New("broken")
	s.fault = func(step string) error {
		if step == "sync "+snapshotsName {
			return broken
		}
		return nil
	}
	if err := failing.(*sink).commit(t.Context()); !errors.Is(err, broken) { // the first half of Commit
		t.Fatalf("commit: %v, want %v", err, broken)
	}
	s.fault = nil
	storagetest.Commit(t, s, meta, "state")
	must(t, failing.Discard()) // the second half
	must(t, s.InstallSnapshot(meta, storagetest.Hard(2, 7, 50)))
	must(t, s.Close())
	if found, err := tryLoad(t, dir); err != nil || found.Snapshot.GetIndex() != 50 {
		t.Errorf("the log stands on snapshot %d, want 50: %v", found.Snapshot.GetIndex(), err)
	}
}
