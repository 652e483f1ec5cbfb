package recovery_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftlock/raftlock/embed"
)

func TestNameOfABackupIsSynced(t *testing.T) {
	t.Parallel()
	strace, s := findStrace(t), newSite(t, "n1")
	child := exec.Command(strace, "-qq", "-y", "-e", "trace=/^(rename|fsync)", os.Args[0])
	child.Env = append(os.Environ(), dirEnv+"="+s.dir("n1"), targetEnv+"="+filepath.Join(s.root, "nightly"))
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, after, _ := strings.Cut(string(out), `/nightly"`); !strings.Contains(after, "/"+filepath.Base(s.root)+">") {
		t.Errorf("the directory is not synced after the rename:\n%s", out)
	}
}

// After a crash, the directory is empty, or whole, or no member starts on it. Unless it is
// whole, the command can run again.
func TestRestoreCrashesAtEachStep(t *testing.T) {
	t.Parallel()
	w := newWreck(t)
	var refused atomic.Int32
	eachCrash(t, w.backup, func(*site) {}, func(s *site) {
		files, err := os.ReadDir(s.dir("n1"))
		if !errors.Is(err, fs.ErrNotExist) {
			s.must(err)
		}
		if len(files) > 1 || len(files) == 1 && files[0].Name() != "LOCK" {
			m, err := embed.Open(embed.Config{Name: "n1", DataDir: s.dir("n1"), InitialCluster: s.peers})
			if err == nil {
				s.must(m.Close())
				w.wantRecovered(s)
				return
			}
			if refused.Add(1); !strings.Contains(err.Error(), "run raftlock restore again") {
				s.t.Errorf("the start fails with: %v", err)
			}
		}
		s.must(command(s.t.Context(), s.dir("n1"), w.backup))
		w.wantRecovered(s)
	})
	if refused.Load() == 0 {
		t.Error("no crash left a directory that is refused")
	}
}

func TestRestoreIsRepeatedAfterEachFailedSync(t *testing.T) {
	t.Parallel()
	strace, w := findStrace(t), newWreck(t)
	for _, call := range []string{"fsync", "fdatasync"} {
		for nth := 1; ; nth++ {
			s := crashSite(t)
			child := exec.Command(strace, "-qq", "-e", "trace="+call, "-e", fmt.Sprintf("inject=%s:error=EIO:when=%d", call, nth), os.Args[0])
			child.Env = append(os.Environ(), dirEnv+"="+s.dir("n1"), backupEnv+"="+w.backup)
			out, failed := child.CombinedOutput()
			if !strings.Contains(string(out), "INJECTED") {
				s.must(failed)
				if nth == 1 {
					t.Errorf("strace made no %s fail: %s", call, out)
				}
				break
			}
			if err := command(t.Context(), s.dir("n1"), w.backup); failed != nil && err != nil {
				t.Errorf("the repeat after %s %d: %v", call, nth, err)
			}
		}
	}
}
