package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
)

// A process dies before the state that commits an installed snapshot is synced. The next
// one reads that state from the page cache. If the power fails before its first sync, the
// log stands on the older snapshot again, so that file must still be there.
func TestLoadRemovesNoSnapshotBeforeTheLogIsDurable(t *testing.T) {
	dir := startedDir(t)
	s := open(t, dir)
	_, err := s.Load()
	must(t, err)
	storagetest.Commit(t, s, storagetest.Meta(10, 2), "older")
	must(t, s.InstallSnapshot(storagetest.Meta(10, 2), storagetest.Hard(2, 7, 10)))
	storagetest.Commit(t, s, storagetest.Meta(20, 2), "newer")
	path, died := filepath.Join(dir, walName, firstSegment), errors.New("died")
	var durable []byte
	s.fault = func(step string) (err error) {
		if step == "sync state" {
			durable, err = os.ReadFile(path) // Close writes the state
			return errors.Join(died, err)
		}
		return nil
	}
	if err := s.InstallSnapshot(storagetest.Meta(20, 2), storagetest.Hard(2, 7, 20)); !errors.Is(err, died) {
		t.Fatalf("InstallSnapshot: %v, want %v", err, died)
	}
	must(t, s.Close())

	loadUntilSync(t, dir)
	must(t, os.WriteFile(path, durable, 0o600))
	if found, err := tryLoad(t, dir); err != nil || found.Snapshot.GetIndex() != 10 {
		t.Errorf("after the power cut the log stands on {%v}: %v", found.Snapshot, err)
	}
}

// After a failed fsync Linux keeps the pages, and takes them for written. A start without
// a reboot reads them, and its own fsync skips them. So it must write them again.
func TestLoadWritesAgainWhatAFailedSyncHasLeft(t *testing.T) {
	dir := startedDir(t)
	path := filepath.Join(dir, walName, firstSegment)
	at := endOf(t, path)
	s, _ := storagetest.Load(t, diskAt(dir)) // Load cannot tell whether the sync of this entry has failed
	must(t, s.Append(nil, storagetest.Entries(2, 2, childData(0))))
	must(t, s.Close())
	end := endOf(t, path)

	before, _, _ := strings.Cut(loadUntilSync(t, dir), "fdatasync(")
	for _, write := range regexp.MustCompile(`pwrite64\(.*, (\d+), (\d+)[) ]`).FindAllStringSubmatch(before, -1) {
		size, _ := strconv.Atoi(write[1])
		if from, _ := strconv.Atoi(write[2]); from <= at {
			at = max(at, from+size)
		}
	}
	if at < end {
		t.Errorf("the bytes %d to %d are not written before the sync:\n%s", at, end, before)
	}
}

// loadUntilSync runs a Load that ends at its first sync of the log. It returns the writes
// to the first segment, and that sync.
func loadUntilSync(t *testing.T, dir string) (calls string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "strace")
	got := runChild(t, dir, "a system call", findStrace(t), "-f", "-qq", "-o", out, "-P", filepath.Join(dir, walName, firstSegment),
		"-e", "trace=pwrite64,fdatasync", "-e", "inject=fdatasync:error=EIO")
	if got != childRefused {
		t.Fatalf("the start has ended with %d", got)
	}
	trace, err := os.ReadFile(out)
	must(t, err)
	return string(trace)
}
