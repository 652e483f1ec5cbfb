package embed

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/localsocket"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

func awaitVoters(t *testing.T, all []*Member) {
	t.Helper()
	testwait.Until(t, 90*time.Second, 20*time.Millisecond, "all instances vote", func() bool {
		return !slices.ContainsFunc(all, func(m *Member) bool {
			if m.Err() != nil {
				t.Fatal(m.Err())
			}
			state := m.Metrics(t.Context())
			return state.Instance.Role != "voter" || state.Instance.FailureTolerance != len(all)/2
		})
	})
}

// removeFiles leaves the directories, as find -type f -delete does. A nil keep keeps nothing.
func removeFiles(dir string, keep func(name string) bool) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || keep != nil && keep(entry.Name()) {
			return err
		}
		return os.Remove(path)
	})
}

// Each instance is on a host of its own, whose cleaner comes at another time. The leader's is the first.
func TestVoterOutlivesItsCleanedDirectory(t *testing.T) {
	useCache(t)
	db := newDatabase(t)
	all := startAll(t, onlyArbiter(db), onlyArbiter(db), onlyArbiter(db))
	held, err := client.Hold(t.Context(), all[0].Client(), "kept", client.WithTTL(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	awaitVoters(t, all)
	leader := slices.IndexFunc(all, func(m *Member) bool { return m.Metrics(t.Context()).Raft.IsLeader })
	all[0], all[max(leader, 0)] = all[max(leader, 0)], all[0]

	// A cleaner of old files finds the lock files first, because nothing writes to them. They are not worth a log.
	last, untouched := all[2], all[2].scratch.Dir()
	if err := removeFiles(filepath.Dir(untouched), func(name string) bool { return name != "LOCK" && name != "owner" }); err != nil {
		t.Fatal(err)
	}
	for n, m := range all[:testsize.Pick(1, 3)] {
		awaitVoters(t, all)
		old := m.scratch.Dir()
		if n == 1 {
			_ = removeFiles(filepath.Dir(old), nil) // the instance may be faster
		} else {
			_ = os.RemoveAll(filepath.Dir(old)) // likewise
		}
		testwait.Until(t, 90*time.Second, 20*time.Millisecond, "a new directory", func() bool { return m.scratch.Dir() != old })
		if m != last && last.scratch.Dir() != untouched {
			t.Error("an instance has given up its log with its lock files")
		}
	}
	awaitVoters(t, all)
	if err := held.Release(t.Context()); err != nil {
		t.Errorf("the lock has not outlasted the cleaners: %v", err)
	}
}

func TestLongAllInstancesOutliveAnEmptiedCache(t *testing.T) {
	testsize.LongOnly(t)
	for n := 1; n <= 3; n++ {
		place, cfg := useCache(t), onlyArbiter(newDatabase(t))
		cfg.Limits.DefaultTTL = 2 * time.Second
		all, runs := startAll(t, slices.Repeat([]Config{cfg}, n)...), 0
		work := func(m *Member) {
			_, err := client.Once(t.Context(), m.Client(), "invoice", time.Hour, func(context.Context, int64) error { runs++; return nil },
				client.WithTTL(2*time.Second), client.WithWait(time.Minute))
			if err != nil || runs != 1 {
				t.Fatalf("%d instances: %d runs, %v", n, runs, err)
			}
		}
		work(all[0])
		awaitVoters(t, all)
		old := all[0].scratch.Dir()
		_ = os.RemoveAll(filepath.Dir(place)) // an instance may be faster
		testwait.Until(t, 90*time.Second, 20*time.Millisecond, "a new directory", func() bool { return all[0].scratch.Dir() != old })
		awaitVoters(t, all)
		work(all[n-1])
		testwait.Until(t, 90*time.Second, 20*time.Millisecond, "the command finds all", func() bool {
			found := localsocket.Find(t.Context(), localsocket.Places())
			return len(slices.DeleteFunc(found, func(in localsocket.Instance) bool { return in.Location != cfg.Arbiter.(database).location })) == n
		})
	}
}

// It needs a process of its own, because the first log of a process chooses the size of all segments.
func TestThreeIdleInstancesFitIntoSharedMemory(t *testing.T) {
	t.Parallel()
	const variable, limit = "TEST_CACHE_IN_MEMORY", 16 << 20 // a container has 64 MiB
	cache := os.Getenv(variable)
	if cache == "" {
		cache, err := os.MkdirTemp("/dev/shm", "")
		if err != nil {
			t.Skip(err)
		}
		defer os.RemoveAll(cache)
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"="+cache, "XDG_CACHE_HOME="+cache, "KUBERNETES_SERVICE_HOST=")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	db := newDatabase(t)
	awaitVoters(t, startAll(t, onlyArbiter(db), onlyArbiter(db), onlyArbiter(db)))
	var used int64
	err := filepath.Walk(cache, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // an instance may have replaced the file
			used += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	if err != nil || used == 0 || used > limit {
		t.Errorf("they use %d MiB (%v)", used>>20, err)
	}
}
