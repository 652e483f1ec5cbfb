package walstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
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

// compacted is a log whose first segments are gone and whose newest one has more
// than 64 KiB, with own snapshots in it and one from the leader.
func compacted(t *testing.T) (dir string, segments []segment) {
	t.Helper()
	UseSegmentSize(testSegmentSize + 16<<10)
	t.Cleanup(func() { UseSegmentSize(testSegmentSize) })
	rng := rand.New(rand.NewPCG(5, 6))
	dir = testsize.MemoryDir(t)
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), nil))
	index := uint64(2)
	for round := 0; ; round++ {
		for range 6 {
			must(t, s.Append(storagetest.Hard(2, 7, index-1), storagetest.Entries(2, index, strings.Repeat("entry", rng.IntN(300)))))
			index++
		}
		meta := storagetest.Meta(index-2, 2)
		if round%9 == 8 {
			index += 500
			meta = storagetest.Meta(index-1, 2)
		}
		storagetest.Commit(t, s, meta, "state")
		if round%9 == 8 {
			must(t, s.InstallSnapshot(meta, storagetest.Hard(2, 7, index-1)))
		} else {
			must(t, s.SaveSnapshot(meta))
		}
		segments, err := listSegments(filepath.Join(dir, walName))
		must(t, err)
		if newest := segments[len(segments)-1]; newest.seq >= 4 && endOf(t, newest.path) > testSegmentSize {
			break
		}
	}
	must(t, s.Close())
	segments, err := listSegments(filepath.Join(dir, walName))
	must(t, err)
	if segments[0].seq == 0 {
		t.Fatal("no segment was released")
	}
	return dir, segments
}

// newestOf scans all but the newest segment of a log, and reads that one.
func newestOf(t *testing.T, segments []segment) (before scan, buf []byte) {
	t.Helper()
	for i, seg := range segments {
		b, err := os.ReadFile(seg.path)
		must(t, err)
		before.seq, before.begins, before.seen, buf = seg.seq, i == 0, 0, b
		if i == len(segments)-1 {
			return before, buf
		}
		must(t, before.segment(seg.path, b, false))
	}
	return before, buf
}

// fork is a scan that can go on without a trace in this one.
func (s scan) fork() *scan {
	s.log.runs, s.marks = slices.Clone(s.log.runs), slices.Clone(s.marks)
	return &s
}

func (s *scan) summary() string {
	text := fmt.Sprintf("term %d vote %d commit %d last %d", s.log.term, s.log.vote, s.log.commit, s.log.last)
	for _, m := range s.marks {
		text += fmt.Sprintf(" snapshot %d", m.index)
	}
	return text
}

// Every length that the newest segment of a compacted log can be cut to gives
// what its whole records say, and every byte that is changed is found.
func TestCompactedLogDamagedAnywhere(t *testing.T) {
	_, segments := compacted(t)
	before, buf := newestOf(t, segments)
	clean := before.fork()
	path := segments[len(segments)-1].path
	must(t, clean.records(path, buf, 0, true))
	at := before // what the records before off say
	strideCut, strideFlip := testsize.Pick(17, 1), testsize.Pick(61, 1)
	snapshots := 0
	for off, n := 0, 0; !allZero(buf[off:]); n++ {
		rec, err := readRecord(buf, off)
		must(t, err)
		if rec.kind == 5 {
			snapshots++
		}
		for cut := off; cut < rec.end; cut += strideCut {
			s := at.fork()
			err := s.records(path, buf[:cut], off, true)
			if n < 2 { // both headers are durable before the file has its name
				if !errors.Is(err, raftlock.ErrCorrupt) {
					t.Fatalf("cut at %d: %v, want ErrCorrupt", cut, err)
				}
			} else if got, want := s.summary(), at.summary(); err != nil || got != want {
				t.Fatalf("cut at %d: %s, %v, want %s", cut, got, err, want)
			}
		}
		for pos := off + (off*7)%strideFlip; pos < rec.end; pos += strideFlip {
			for _, value := range []byte{buf[pos] ^ 0xff, buf[pos] ^ 1<<(pos%8)} {
				flipped := buf[pos]
				buf[pos] = value
				s := at.fork()
				err := s.records(path, buf, off, true)
				buf[pos] = flipped
				want := fmt.Sprintf("%s: offset %d: ", path, off)
				if n == 0 {
					want = path + ": offset " // a first checksum shows in what follows on it
				}
				if !errors.Is(err, raftlock.ErrCorrupt) || !strings.Contains(err.Error(), want) {
					t.Fatalf("byte %d %#02x→%#02x: %s, %v, want ErrCorrupt with %q", pos, flipped, value, s.summary(), err, want)
				}
			}
		}
		if err := at.records(path, buf[:rec.end], off, true); n > 0 {
			must(t, err)
		}
		off = rec.end
	}
	if got, want := at.summary(), clean.summary(); got != want {
		t.Errorf("record by record %s, at once %s", got, want)
	}
	if snapshots < 5 {
		t.Errorf("%d snapshots in the segment", snapshots)
	}
}

// The same through Load, for a sample of cuts: what is loaded is what some whole
// records say, its snapshot can be read, and it goes on.
func TestCompactedLogCutAnywhereGoesOn(t *testing.T) {
	dir, segments := compacted(t)
	name := filepath.Base(segments[len(segments)-1].path)
	end := endOf(t, segments[len(segments)-1].path)
	stride := testsize.Pick(9973, 2003)
	for cut := 200; cut < end; cut += stride {
		bad := filepath.Join(testsize.MemoryDir(t), "d")
		copyDir(t, dir, bad)
		must(t, os.Truncate(filepath.Join(bad, walName, name), int64(cut)))
		s := open(t, bad)
		found, err := s.Load()
		if errors.Is(err, raftlock.ErrCorrupt) && strings.Contains(err.Error(), "missing") {
			continue // the files of the snapshots that it went back to were released long ago
		}
		must(t, err)
		next := found.Snapshot.GetIndex() + uint64(len(found.Entries)) + 1
		must(t, s.Append(found.Hard, storagetest.Entries(2, next, "on")))
		must(t, s.Close())
		again, err := tryLoad(t, bad)
		if err != nil || len(again.Entries) != len(found.Entries)+1 {
			t.Fatalf("cut at %d: %d entries, then %d, %v", cut, len(found.Entries), len(again.Entries), err)
		}
	}
}

// A power cut while a snapshot is named leaves any of the sectors of its record
// and of the states before it that nobody waits for.
func TestNamingASnapshotWithAnyHole(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 8))
	torn := 0
	for round := range 120 {
		w := &logWriter{}
		w.begin()
		w.state(2, 7, 1)
		w.entry(0, 2, 2, strings.Repeat("d", rng.IntN(1500)))
		w.entry(0, 2, 3, "e")
		w.state(2, 7, 2)
		durable := len(w.buf)
		for range rng.IntN(20) {
			w.state(2, 7, 3)
		}
		index := uint64(3)
		if round%2 == 0 {
			index = 500
		}
		w.record(5, payload(0x08, index, 0x10, uint64(2), 0x1a, testConf()+strings.Repeat("\x18\x07", rng.IntN(500))))
		full := append(slices.Clone(w.buf), make([]byte, 4096)...)
		first := durable / sectorSize
		sectors := (len(w.buf)-1)/sectorSize - first + 1
		for mask := range 1 << sectors {
			buf := slices.Clone(full)
			for i := range sectors {
				if mask&(1<<i) == 0 {
					from := (first + i) * sectorSize
					clear(buf[max(from, durable) : from+sectorSize])
				}
			}
			s, err := scanBytes(buf)
			if err != nil || s.log.last != 3 || s.log.commit < 2 || s.torn != nil && s.torn.offset < durable {
				t.Fatalf("round %d, sectors %b: %s, %+v, %v", round, mask, s.summary(), s.torn, err)
			}
			if s.torn != nil {
				torn++
			}
		}
	}
	if torn == 0 {
		t.Error("nothing was torn")
	}
}

// What is behind a snapshot's record was written when that was durable.
func TestLoadRefusesAHoleInASnapshotBeforeALaterWrite(t *testing.T) {
	for _, later := range []bool{false, true} {
		w := &logWriter{}
		w.begin()
		w.state(2, 7, 1)
		w.entry(0, 2, 2, strings.Repeat("a", 300))
		w.state(2, 7, 2)
		off := w.record(5, payload(0x08, uint64(2), 0x10, uint64(2), 0x1a, testConf()+strings.Repeat("\x18\x07", 3*sectorSize)))
		if later {
			w.state(2, 7, 2)
		}
		buf := append(w.buf, make([]byte, 4096)...)
		hole := off - off%sectorSize + 2*sectorSize
		clear(buf[hole : hole+sectorSize])
		s, err := scanBytes(buf)
		if !later && (err != nil || s.torn == nil || s.torn.offset != off) {
			t.Errorf("the last write torn: %+v, %v", s.torn, err)
		}
		if later && !errors.Is(err, raftlock.ErrCorrupt) {
			t.Errorf("a state behind the torn snapshot: %v, want ErrCorrupt", err)
		}
	}
}

// The entries behind an installed snapshot stay if the log has its entry. The segment with
// that entry may go before the one with the snapshot's record.
func TestInstalledSnapshotWhoseEntryIsInASegmentThatIsGone(t *testing.T) {
	for _, behind := range []uint64{0, 2} { // entries in the record's segment, before it
		dir := testsize.MemoryDir(t)
		s := storagetest.Started(t, diskAt(dir))
		must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2, "a", "b", strings.Repeat("x", 2*testSegmentSize))))
		must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 5, make([]string, behind)...)))
		storagetest.Commit(t, s, storagetest.Meta(3, 2), "of the leader")
		must(t, s.InstallSnapshot(storagetest.Meta(3, 2), storagetest.Hard(2, 7, 3)))
		must(t, s.Append(storagetest.Hard(2, 7, 6), storagetest.Entries(2, 5+behind, "c", "d", "e")))
		for _, index := range []uint64{5, 6} {
			storagetest.Commit(t, s, storagetest.Meta(index, 2), "own")
			must(t, s.SaveSnapshot(storagetest.Meta(index, 2)))
		}
		must(t, s.Close())
		if segments, err := listSegments(filepath.Join(dir, walName)); err != nil || segments[0].seq == 0 {
			t.Fatalf("no segment was released: %v", err)
		}
		found, err := tryLoad(t, dir)
		if err != nil || found.Snapshot.GetIndex() != 6 || uint64(len(found.Entries)) != 1+behind {
			t.Errorf("%d entries before the record: %d entries behind snapshot %d, %v", behind, len(found.Entries), found.Snapshot.GetIndex(), err)
		}
	}
}

// The process dies while it installs a snapshot whose entry the log has. A later state that
// commits the entry does not finish the installation: Load has removed the file.
func TestInterruptedInstallationStaysUndone(t *testing.T) {
	dir := testsize.MemoryDir(t)
	s := storagetest.Started(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 1), storagetest.Entries(2, 2, "a", "b", "c")))
	storagetest.Commit(t, s, storagetest.Meta(4, 2), "of the leader")
	must(t, s.(*Store).wal.SaveSnapshot(markOf(storagetest.Meta(4, 2)).record()))
	must(t, s.Close())

	s, _ = storagetest.Load(t, diskAt(dir))
	must(t, s.Append(storagetest.Hard(2, 7, 4), nil))
	storagetest.Commit(t, s, storagetest.Meta(3, 2), "own")
	must(t, s.SaveSnapshot(storagetest.Meta(3, 2)))
	must(t, s.Close())
	if found, err := tryLoad(t, dir); err != nil || found.Snapshot.GetIndex() != 3 || len(found.Entries) != 1 {
		t.Errorf("%d entries behind snapshot %d, %v", len(found.Entries), found.Snapshot.GetIndex(), err)
	}
}
