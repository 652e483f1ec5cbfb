package walstore

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/storagetest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var _ raftlock.Storage = (*Store)(nil)

// testSegmentSize makes logs of a few segments small.
const testSegmentSize = 64 << 10

func TestMain(m *testing.M) {
	setSegmentSize(false) // or the first Open would set it
	if wal.SegmentSizeBytes != segmentSize {
		panic("the segment size was not set")
	}
	UseSegmentSize(testSegmentSize)
	testsize.Parallel(4)
	goleak.VerifyTestMain(m)
}

func diskAt(dir string) storagetest.Disk {
	return func(tb testing.TB) raftlock.Storage {
		tb.Helper()
		return open(tb, dir)
	}
}

func open(tb testing.TB, dir string) *Store {
	tb.Helper()
	s, err := Open(Config{Dir: dir})
	if err != nil {
		tb.Fatalf("Open: %v", err)
	}
	s.check = storagetest.CheckSnapshot
	tb.Cleanup(func() { _ = s.Close() })
	return s
}

// tryLoad opens, loads and closes.
func tryLoad(tb testing.TB, dir string) (raftlock.Recovered, error) {
	tb.Helper()
	s := open(tb, dir)
	found, err := s.Load()
	if cerr := s.Close(); cerr != nil {
		tb.Fatalf("Close: %v", cerr)
	}
	return found, err
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func TestStoreKeepsTheContract(t *testing.T) {
	t.Parallel()
	storagetest.Run(t, func(tb testing.TB) storagetest.Disk {
		return diskAt(filepath.Join(testsize.MemoryDir(tb), "a", "b"))
	})
}

func TestOpenRefusesASecondHold(t *testing.T) {
	dir := t.TempDir()
	first := open(t, dir)
	_, err := Open(Config{Dir: dir})
	if !errors.Is(err, raftlock.ErrLocked) || !strings.Contains(err.Error(), dir) {
		t.Fatalf("second Open: %v, want ErrLocked with the directory's name", err)
	}
	must(t, first.Close())
	open(t, dir)
}

// Older builds and other systems do not lock the directory itself.
func TestLOCKAloneRefusesASecondStore(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		first := open(t, dir)
		unlockDirectory(t, first)
		second, err := Open(Config{Dir: dir})
		if err == nil {
			must(t, second.Close())
		}
		if !errors.Is(err, raftlock.ErrLocked) {
			t.Errorf("second Open: %v, want ErrLocked", err)
		}
	})
}

// unlockDirectory gives up the lock on the directory itself, which older builds and other systems do not have.
func unlockDirectory(t *testing.T, s *Store) {
	t.Helper()
	must(t, s.lock.unlockItself())
	s.lock.unlockItself = func() error { return nil }
}

func loseLocks(t *testing.T, s *Store) {
	t.Helper()
	unlockDirectory(t, s)
	must(t, os.Remove(filepath.Join(s.dir, lockName)))
}

// Somebody takes LOCK for stale, deletes it and starts the member again. The second store must
// not clean up: the first one would fail at its next segment, or lose the write that it is making.
func TestSecondStoreChangesNothingWithoutTheLock(t *testing.T) {
	testsize.NeedsUnix(t, "deleting an open file")
	dir := testsize.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		first, id := open(t, dir), storagetest.ID()
		id.Started = true
		_, err := first.Load()
		must(t, errors.Join(err, first.SaveIdentity(storagetest.Bare()), first.Bootstrap(id)))
		synctest.Wait() // the next segment is allocated
		loseLocks(t, first)
		if _, err := tryLoad(t, dir); !errors.Is(err, raftlock.ErrLocked) || !strings.Contains(err.Error(), dir) {
			t.Errorf("second Load: %v, want ErrLocked with the directory's name", err)
		}
		for i := range uint64(3) {
			must(t, first.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2+i, strings.Repeat("x", testSegmentSize))))
		}
	})
}

// While the second store waits for a segment, the first one moves on and removes that segment.
func TestSecondStoreFindsTheLockOfANewerSegment(t *testing.T) {
	testsize.NeedsUnix(t, "deleting an open file")
	dir := testsize.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		first, id := open(t, dir), storagetest.ID()
		id.Started = true
		_, err := first.Load()
		must(t, errors.Join(err, first.SaveIdentity(storagetest.Bare()), first.Bootstrap(id)))
		loseLocks(t, first)
		grow := func(from uint64) {
			for i := from; i < from+6; i++ {
				must(t, first.Append(storagetest.Hard(2, 7, i), storagetest.Entries(2, i, strings.Repeat("x", testSegmentSize))))
				storagetest.Commit(t, first, storagetest.Meta(i, 2), "table")
				must(t, first.SaveSnapshot(storagetest.Meta(i, 2)))
			}
		}
		second, loaded := open(t, dir), make(chan error, 1)
		go func() {
			_, err := second.Load()
			loaded <- err
		}()
		synctest.Wait()
		grow(2)
		if err := <-loaded; !errors.Is(err, raftlock.ErrLocked) {
			t.Errorf("second Load: %v, want ErrLocked", err)
		}
		grow(8)
	})
}

// The lock of a closed store can linger in a child process that has not run its program yet.
func TestOpenWaitsForALockThatLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first := open(t, dir)
		closed := make(chan error, 1)
		time.AfterFunc(100*time.Millisecond, func() { closed <- first.Close() })
		open(t, dir)
		must(t, <-closed)
	})
}

// So can the lock of a segment. Bootstrap closes the new log and opens it again at once.
func TestLoadWaitsForALockThatLingers(t *testing.T) {
	dir := t.TempDir()
	must(t, storagetest.Started(t, diskAt(dir)).Close())
	synctest.Test(t, func(t *testing.T) {
		lock, err := fileutil.TryLockFile(filepath.Join(dir, walName, firstSegment), os.O_RDWR, 0)
		must(t, err)
		closed := make(chan error, 1)
		time.AfterFunc(100*time.Millisecond, func() { closed <- lock.Close() })
		if _, err := tryLoad(t, dir); err != nil {
			t.Error(err)
		}
		must(t, <-closed)
	})
}

func TestOpenSaysWhatIsMissing(t *testing.T) {
	if _, err := Open(Config{}); err == nil || !strings.Contains(err.Error(), "Dir") {
		t.Errorf("Open without Dir: %v", err)
	}
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	if _, err := Open(Config{Dir: file}); err == nil {
		t.Error("Open of a file returned nil")
	}
}

func TestAppendFailsForGoodAfterTheFirstError(t *testing.T) {
	dir := t.TempDir()
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2, "a")))
	first := s.Append(nil, storagetest.Entries(2, 9, "gap"))
	if first == nil {
		t.Fatal("Append of a gap returned nil")
	}
	if err := s.Append(nil, storagetest.Entries(2, 3, "b")); err != first {
		t.Errorf("Append afterwards: %v, want %v", err, first)
	}
	if err := s.SaveIdentity(storagetest.ID()); err != first {
		t.Errorf("SaveIdentity afterwards: %v, want %v", err, first)
	}
	must(t, s.Close())
	found, err := tryLoad(t, dir)
	if err != nil || len(found.Entries) != 1 {
		t.Errorf("loaded\n%s, %v", storagetest.Text(found), err)
	}
}

// The term is durable before the first entry of it, so that a log that was cut
// anywhere never has an entry that the hard state does not know.
func TestAppendWritesANewTermFirst(t *testing.T) {
	dir := t.TempDir()
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 2), storagetest.Entries(2, 2, "a")))
	must(t, s.Close())
	buf, err := os.ReadFile(filepath.Join(dir, walName, firstSegment))
	must(t, err)
	var kinds []int64
	for off := 0; off < len(buf) && !allZero(buf[off:]); {
		rec, err := readRecord(buf, off)
		must(t, err)
		kinds, off = append(kinds, rec.kind), rec.end
	}
	want := []int64{
		wal.CrcType, wal.MetadataType, wal.SnapshotType, wal.SnapshotType, wal.StateType,
		wal.StateType, wal.EntryType, wal.StateType,
	}
	if len(kinds) != len(want) {
		t.Fatalf("records of types %v, want %v", kinds, want)
	}
	for i := range want {
		if kinds[i] != want[i] {
			t.Fatalf("records of types %v, want %v", kinds, want)
		}
	}
}

// A segment begins with the hard state, also when it was not changed since the
// log was opened: segments before it will be deleted one day.
func TestEachSegmentBeginsWithTheState(t *testing.T) {
	dir := t.TempDir()
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), nil))
	must(t, s.Close())
	s, _ = storagetest.Load(t, diskAt(dir))
	must(t, s.Append(nil, storagetest.Entries(2, 2, strings.Repeat("x", testSegmentSize))))
	must(t, s.Append(nil, storagetest.Entries(2, 3, "the log is cut after this"))) // it looks before it flushes
	must(t, s.Close())
	segments, err := listSegments(filepath.Join(dir, walName))
	must(t, err)
	if len(segments) != 2 {
		t.Fatalf("%d segments, want 2", len(segments))
	}
	buf, err := os.ReadFile(segments[1].path)
	must(t, err)
	off := 0
	for _, want := range []int64{wal.CrcType, wal.MetadataType, wal.StateType} {
		rec, err := readRecord(buf, off)
		if err != nil || rec.kind != want {
			t.Fatalf("record of type %d, %v, want type %d", rec.kind, err, want)
		}
		off = rec.end
	}
}

// etcd's code takes a left-over file for its next segment as it is.
func TestLoadRemovesAllocatedSegments(t *testing.T) {
	dir := t.TempDir()
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), nil))
	must(t, s.Close())
	junk := bytes.Repeat([]byte{0xa5}, testSegmentSize)
	for _, name := range []string{"0.tmp", "1.tmp"} {
		must(t, os.WriteFile(filepath.Join(dir, walName, name), junk, 0o600))
	}
	s, _ = storagetest.Load(t, diskAt(dir))
	for i := range uint64(6) {
		must(t, s.Append(nil, storagetest.Entries(2, 2+i, strings.Repeat("x", testSegmentSize/2))))
	}
	must(t, s.Close())
	if found, err := tryLoad(t, dir); err != nil || len(found.Entries) != 6 {
		t.Errorf("%d entries, %v", len(found.Entries), err)
	}
}

func TestLoggerHearsOfARepair(t *testing.T) {
	dir := t.TempDir()
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2, "a")))
	must(t, s.Close())
	segment := filepath.Join(dir, walName, firstSegment)
	must(t, os.Truncate(segment, int64(endOf(t, segment))-9))
	var out bytes.Buffer
	logged, err := Open(Config{Dir: dir, Logger: slog.New(slog.NewTextHandler(&out, nil))})
	must(t, err)
	_, err = logged.Load()
	must(t, err)
	must(t, logged.Close())
	if !strings.Contains(out.String(), segment) || !strings.Contains(out.String(), "incomplete last write") {
		t.Errorf("logged %q", out.String())
	}
}

// etcd's code logs at Fatal and Panic in places; neither may get further than
// the call.
func TestGuardStopsPanicAndFatal(t *testing.T) {
	var out bytes.Buffer
	for _, log := range []*slog.Logger{slog.New(slog.DiscardHandler), slog.New(slog.NewTextHandler(&out, nil))} {
		zap := newZap(log, new(atomic.Bool))
		for name, call := range map[string]func(){
			"fatal": func() { zap.Fatal("the end") },
			"panic": func() { zap.Panic("the end") },
			"plain": func() { panic(errors.New("the end")) },
		} {
			err := guard("try", func() error { call(); return nil })
			if err == nil || !strings.Contains(err.Error(), "the end") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if !strings.Contains(out.String(), "level=ERROR") {
		t.Errorf("logged %q", out.String())
	}
}

const firstSegment = "0000000000000000-0000000000000000.wal"

// endOf returns where the records of a segment end.
func endOf(tb testing.TB, path string) int {
	tb.Helper()
	buf, err := os.ReadFile(path)
	must(tb, err)
	off := 0
	for off < len(buf) && !allZero(buf[off:]) {
		rec, err := readRecord(buf, off)
		must(tb, err)
		off = rec.end
	}
	return off
}

var update = flag.Bool("update", false, "write testdata again; only before a format's first release")

// golden is a directory in testdata, with what Load answers in a .txt beside it.
type golden struct {
	dir  string
	make func(t *testing.T, dir string)
	next uint64 // the index of the next entry
}

func (g golden) text() string { return g.dir + ".txt" }

const goldenDir = "testdata/v1"

func goldens() []golden {
	return []golden{
		{goldenDir, makeGolden, 14},
		{"testdata/v1compacted", makeCompacted, 545},
	}
}

// makeGolden is the history of testdata/v1: a log of three segments, with
// everything in it that the format knows.
func makeGolden(t *testing.T, dir string) {
	t.Helper()
	wal.SegmentSizeBytes = 4096
	t.Cleanup(func() { wal.SegmentSizeBytes = testSegmentSize })
	s := storagetest.Started(t, diskAt(dir))
	started := storagetest.ID()
	started.Started = true
	must(t, s.SaveIdentity(started))
	must(t, s.Append(storagetest.Hard(2, 7, 1), nil))
	must(t, s.Append(nil, storagetest.Entries(2, 2, "", "two", "replaced", "cut off")))
	conf := storagetest.Entries(5, 4, "a change of members", strings.Repeat("\x00", 2000))
	conf[0].Type = new(conf[0].GetType() + 1)
	must(t, s.Append(storagetest.Hard(5, 0x9000000000000003, 3), conf))
	for i := range uint64(8) {
		must(t, s.Append(storagetest.Hard(5, 0x9000000000000003, 4+i), storagetest.Entries(5, 6+i, strings.Repeat("entry", 300))))
	}
	must(t, s.Close())
	if segments, err := listSegments(filepath.Join(dir, walName)); err != nil || len(segments) != 3 {
		t.Fatalf("%d segments, %v, want 3", len(segments), err)
	}
}

// makeCompacted is the history of testdata/v1compacted: a log that begins at a
// later segment, with own snapshots, one from the leader, and a change of members.
func makeCompacted(t *testing.T, dir string) {
	t.Helper()
	wal.SegmentSizeBytes = 4096
	t.Cleanup(func() { wal.SegmentSizeBytes = testSegmentSize })
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), nil))
	write := func(from, to uint64) {
		for i := from; i <= to; i++ {
			entries := storagetest.Entries(2, i, strings.Repeat("entry", 100))
			if i%10 == 0 {
				entries[0].Type = raftpb.EntryConfChangeV2.Enum()
			}
			must(t, s.Append(storagetest.Hard(2, 7, i-1), entries))
		}
	}
	snapshot := func(i uint64) {
		storagetest.Commit(t, s, storagetest.Meta(i, 2), fmt.Sprint("state ", i))
		must(t, s.SaveSnapshot(storagetest.Meta(i, 2)))
	}
	write(2, 20)
	snapshot(12)
	write(21, 30)
	meta := storagetest.Meta(500, 2)
	storagetest.Commit(t, s, meta, "installed")
	must(t, s.InstallSnapshot(meta, storagetest.Hard(2, 7, 500)))
	write(501, 530)
	snapshot(520)
	write(531, 544)
	snapshot(540)
	must(t, s.Close())
	if segments, err := listSegments(filepath.Join(dir, walName)); err != nil || segments[0].seq < 3 || len(segments) < 3 {
		t.Fatalf("segments %v, %v", segments, err)
	}
}

// trimmed returns a directory's files without the zeros that segments end in.
func trimmed(t *testing.T, dir string) map[string]string {
	files := readDir(t, dir)
	for name, data := range files {
		if filepath.Ext(name) == ".wal" {
			files[name] = data[:endOf(t, filepath.Join(dir, name))]
		}
	}
	return files
}

// A directory of the first release opens for ever.
func TestGoldenDirectoryOpens(t *testing.T) {
	for _, g := range goldens() {
		t.Run(filepath.Base(g.dir), func(t *testing.T) {
			if *update {
				g.rewrite(t)
			}
			g.opens(t)
		})
	}
}

func (g golden) rewrite(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	g.make(t, dir)
	must(t, os.RemoveAll(g.dir))
	for name, data := range trimmed(t, dir) {
		path := filepath.Join(g.dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte(data), 0o644))
	}
	found, err := tryLoad(t, dir)
	must(t, err)
	must(t, os.WriteFile(g.text(), []byte(storagetest.Text(found)), 0o644))
}

func (g golden) opens(t *testing.T) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "d")
	copyDir(t, g.dir, dir)
	must(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	}))
	want, err := os.ReadFile(g.text())
	must(t, err)
	s, found := storagetest.Load(t, diskAt(dir))
	if got := storagetest.Text(found); got != string(want) {
		t.Fatalf("loaded\n%s\nwant\n%s", got, want)
	}
	next := storagetest.Entries(5, g.next, "next")
	must(t, s.Append(storagetest.Hard(5, 0x9000000000000003, found.Hard.GetCommit()), next))
	must(t, s.Close())
	again, err := tryLoad(t, dir)
	found.Entries = append(found.Entries, next...)
	found.Hard = storagetest.Hard(5, 0x9000000000000003, found.Hard.GetCommit())
	if got, want := storagetest.Text(again), storagetest.Text(found); err != nil || got != want {
		t.Fatalf("loaded\n%s\n%v, want\n%s", got, err, want)
	}
}

// The same history is still written in the same bytes.
func TestGoldenDirectoryIsStillWritten(t *testing.T) {
	for _, g := range goldens() {
		t.Run(filepath.Base(g.dir), func(t *testing.T) {
			dir := t.TempDir()
			g.make(t, dir)
			got, want := trimmed(t, dir), trimmed(t, g.dir)
			if names := slices.Sorted(maps.Keys(got)); !slices.Equal(names, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("files %q, want %q", names, slices.Sorted(maps.Keys(want)))
			}
			for name := range want {
				if got[name] != want[name] {
					t.Errorf("%s is written otherwise:\n%x\nwant\n%x", name, got[name], want[name])
				}
			}
		})
	}
}

// One entry and one commit an operation: the disk's fdatasync rate.
func BenchmarkAppend(b *testing.B) {
	b.ReportAllocs()
	wal.SegmentSizeBytes = segmentSize
	b.Cleanup(func() { wal.SegmentSizeBytes = testSegmentSize })
	s := storagetest.Started(b, diskAt(b.TempDir()))
	must(b, s.Append(storagetest.Hard(2, 7, 1), nil))
	data := bytes.Repeat([]byte{'x'}, 200)
	index := uint64(2)
	entries := make([]*raftpb.Entry, 1)
	for b.Loop() {
		entries[0] = &raftpb.Entry{Term: new(uint64(2)), Index: new(index), Data: data}
		must(b, s.Append(storagetest.Hard(2, 7, index-1), entries))
		index++
	}
}

// A log of 100 MB in entries of 64 KiB, as full batches make them.
func BenchmarkLoad(b *testing.B) {
	b.ReportAllocs()
	wal.SegmentSizeBytes = segmentSize
	b.Cleanup(func() { wal.SegmentSizeBytes = testSegmentSize })
	dir := b.TempDir()
	s := storagetest.Started(b, diskAt(dir))
	must(b, s.Append(storagetest.Hard(2, 7, 1), nil))
	data := string(bytes.Repeat([]byte{'x'}, 64<<10))
	const count = 1600
	for index := uint64(2); index < 2+count; index += 16 {
		entries := make([]string, 16)
		for i := range entries {
			entries[i] = data
		}
		must(b, s.Append(nil, storagetest.Entries(2, index, entries...)))
	}
	must(b, s.Close())
	b.SetBytes(count * int64(len(data)))
	for b.Loop() {
		if found, err := tryLoad(b, dir); err != nil || len(found.Entries) != count {
			b.Fatal(len(found.Entries), err)
		}
	}
}
