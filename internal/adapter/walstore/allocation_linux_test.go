package walstore

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"

	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

// The obstacles need no small disk, which only root could mount.
func TestLogGoesOnAfterAFailedAllocation(t *testing.T) {
	for name, obstruct := range map[string]func(t *testing.T, path string) error{
		"no file": func(_ *testing.T, path string) error { return os.Mkdir(path, 0o700) },
		"no space": func(t *testing.T, path string) error { // a pipe opens if it has a reader, but has no blocks
			if err := syscall.Mkfifo(path, 0o600); err != nil {
				return err
			}
			reader, err := os.OpenFile(path, os.O_RDWR, 0)
			t.Cleanup(func() { _ = reader.Close() })
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir := startedDir(t)
			s, err := Open(Config{Dir: dir})
			must(err)
			defer s.Close()
			_, err = s.Load()
			must(err)
			first := s.wal
			must(obstruct(t, filepath.Join(dir, walName, "1.tmp"))) // 0.tmp is allocated already
			const appends = 30
			for i := range appends {
				must(s.Append(storagetest.Hard(2, 7, uint64(i)+1), storagetest.Entries(2, uint64(i)+2, childData(i))))
				if segments, _ := listSegments(s.walDir()); name == "no space" && len(segments) > 1 && s.wal == first {
					testwait.Until(t, time.Minute, 10*time.Millisecond, "the allocation fails", s.allocationFailed.Load)
				}
			}
			if segments, _ := listSegments(s.walDir()); s.wal == first || len(segments) < 4 {
				t.Errorf("%d segments; opened again: %v", len(segments), s.wal != first)
			}
			must(s.Close())
			holdsAcknowledged(t, dir, appends)
		})
	}
}
