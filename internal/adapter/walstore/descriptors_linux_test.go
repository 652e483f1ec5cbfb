package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
	"github.com/raftlock/raftlock/internal/testutil/testfiles"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// shortage is a lack of descriptors that lasts until the store has paused twice.
type shortage struct {
	tb     testing.TB
	end    func()
	pauses int
}

func (s *shortage) begin() {
	if s.end == nil {
		s.end = testfiles.Exhaust(s.tb)
	}
}

func (s *shortage) relieve() {
	if s.end != nil {
		s.end()
		s.end = nil
	}
}

func (s *shortage) pause() bool {
	if s.pauses++; s.pauses%2 == 0 {
		s.relieve()
	}
	return true
}

// Descriptors run out before each append, and after each step of naming a snapshot and letting go.
func TestLifeOutlastsALackOfDescriptors(t *testing.T) {
	dir, c, short := testsize.MemoryDir(t), newScenario(t, 100), &shortage{tb: t}
	s := open(t, dir)
	s.fds.pause = short.pause
	_, err := s.Load()
	must(t, err)
	for _, op := range c.ops {
		s.trace = func(step string) {
			if step == "name snapshot" || strings.HasPrefix(step, "remove ") {
				short.begin()
			}
		}
		if op.name == "save identity" || strings.HasPrefix(op.name, "append") {
			short.begin()
		} else {
			short.relieve() // the caller tries again if a snapshot cannot be written aside
		}
		if err := op.do(s); err != nil {
			t.Fatalf("%s: %v", op.name, err)
		}
	}
	short.relieve()
	must(t, s.Close())
	if left := openSegments(); left != "" || short.pauses < 10 {
		t.Errorf("%d pauses; still open: %s", short.pauses, left)
	}
	c.check(t, dir, len(c.ops))
}

// The state that commits the leader's snapshot is the write that begins a new segment.
func TestInstallationOutlastsALackOfDescriptors(t *testing.T) {
	dir, short := startedDir(t), &shortage{tb: t}
	s := open(t, dir)
	s.fds.pause = short.pause
	_, err := s.Load()
	must(t, err)
	meta := storagetest.Meta(100, 3)
	must(t, writeCommitted(s, meta))
	UseSegmentSize(1)
	defer UseSegmentSize(testSegmentSize)
	short.begin()
	must(t, s.InstallSnapshot(meta, storagetest.Hard(3, 7, 100)))
	short.relieve()
	must(t, s.Append(nil, storagetest.Entries(3, 101, "behind")))
	must(t, s.Close())
	found, err := tryLoad(t, dir)
	if err != nil || found.Snapshot.GetIndex() != 100 || len(found.Entries) != 1 || short.pauses == 0 {
		t.Errorf("after %d pauses: %s, %v", short.pauses, storagetest.Text(found), err)
	}
}

func TestStoreGivesUpWithoutDescriptorsIfPauseSaysSo(t *testing.T) {
	dir := startedDir(t)
	s := open(t, dir)
	s.fds.pause = func() bool { return false }
	_, err := s.Load()
	must(t, err)
	relieve, acknowledged := testfiles.Exhaust(t), 0
	for ; acknowledged < childNeverFailed; acknowledged++ {
		if err = s.Append(nil, storagetest.Entries(2, uint64(acknowledged)+2, childData(acknowledged))); err != nil {
			break
		}
	}
	relieve()
	if !errors.Is(err, syscall.EMFILE) || s.Append(nil, nil) != err {
		t.Errorf("Append has returned %v, which must be final", err)
	}
	must(t, s.Close())
	holdsAcknowledged(t, dir, acknowledged)
}

func TestInstanceDirOutlastsALackOfDescriptors(t *testing.T) {
	short := &shortage{tb: t}
	d, err := OpenInstanceDir(Config{Dir: startedDir(t), Pause: short.pause})
	must(t, err)
	defer d.Close()
	short.begin()
	must(t, d.Save([]byte("{}"), false))
	short.begin()
	must(t, d.Erase())
	short.begin()
	s, err := d.Open()
	must(t, err)
	if found, err := s.Load(); err != nil || found.Identity != nil {
		t.Errorf("after Erase: %+v, %v", found.Identity, err)
	}
	must(t, s.Close())
}

func TestFailedSyncBesideALackOfDescriptorsIsFinal(t *testing.T) {
	lack := fmt.Errorf("read wal: %w", &fs.PathError{Op: "open", Err: syscall.EMFILE})
	if !lacksDescriptors(errors.Join(lack, syscall.ENFILE)) {
		t.Error("two lacks are taken for a broken disk")
	}
	if lacksDescriptors(fmt.Errorf("open wal: %w", errors.Join(lack, syscall.EIO))) {
		t.Error("a failed sync is tried again")
	}
}
