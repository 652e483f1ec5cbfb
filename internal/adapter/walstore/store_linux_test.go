package walstore

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// onlyTraced makes strace stop a process only at the system calls that it traces.
// Otherwise it stops at every call of the Go runtime too.
const onlyTraced = "--seccomp-bpf"

// A file may not grow beyond a limit, so that a write ends in the middle.
func TestAppendWhenTheDiskIsFull(t *testing.T) {
	for _, limit := range []int{8 << 10, 20 << 10, 44 << 10, 60 << 10} {
		dir := startedDir(t)
		acknowledged := runChild(t, dir, fmt.Sprint(limit))
		if acknowledged > limit/len(childData(0)) {
			t.Errorf("limit %d: %d appends returned nil", limit, acknowledged)
		}
		holdsAcknowledged(t, dir, acknowledged)
	}
}

// Each system call that an append makes fails in turn, once or for good, up to
// and within the making of a new segment.
func TestAppendWhenASystemCallFails(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("some seconds")
	}
	strace := findStrace(t)
	for _, fault := range []struct{ call, errno, again string }{
		{"fdatasync", "EIO", "+"},
		{"fdatasync", "EIO", ""},
		{"write", "ENOSPC", "+"},
		{"fallocate", "ENOSPC", "+"},
		{"ftruncate", "EIO", ""},
		{"renameat", "EIO", ""},
		{"fsync", "EIO", ""},
	} {
		t.Run(fault.call+fault.again, func(t *testing.T) {
			failed := 0
			for nth := 1; nth <= 5; nth++ {
				dir := startedDir(t)
				args := []string{
					strace, onlyTraced, "-f", "-qq", "-o", "/dev/null", "-e", "trace=" + fault.call,
					"-e", fmt.Sprintf("inject=%s:error=%s:when=%d%s", fault.call, fault.errno, nth, fault.again),
				}
				if fault.call == "write" { // but not of what the runtime writes
					args = append(args, "-P", filepath.Join(dir, walName, firstSegment))
				}
				acknowledged := runChild(t, dir, "a system call", args...)
				switch acknowledged {
				case childRefused: // it was one of Load's calls
					acknowledged = 0
				case childNeverFailed: // fewer calls than that
				default:
					failed++
				}
				holdsAcknowledged(t, dir, acknowledged)
			}
			if failed == 0 {
				t.Error("no append failed")
			}
		})
	}
}

// What is fsynced, and in which order with the renames: no other test can see
// an fsync that is missing.
func TestDurableOrder(t *testing.T) {
	strace := findStrace(t)
	start := []string{
		"fsync member.json.tmp", "rename member.json.tmp member.json", "fsync .", // SaveIdentity

		"fdatasync wal.new.tmp/segment", "rename wal.new.tmp wal.new", "fsync .", // Bootstrap: etcd's code
		"fdatasync wal.new/segment", "fdatasync wal.new/segment", // snapshot, state
		"fsync wal.new", "fdatasync wal.new/segment", // close
		"rename wal.new wal", "fsync .",
		"fsync member.json.tmp", "rename member.json.tmp member.json", "fsync .",
		"fdatasync wal/segment",                         // before anything is removed
		"fdatasync wal/segment", "fsync wal", "fsync .", // what was read is durable

		"fdatasync wal/segment", "fdatasync wal/segment", // Append: a new term, its entry
		"fdatasync wal/segment", // Close, but not Append of a commit
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	data := filepath.Join(dir, "new")
	want := append([]string{"fsync " + filepath.Dir(dir), "fsync .."}, start...) // the parent's name, and its own
	if got := syncCalls(t, strace, data); !slices.Equal(got, want) {
		t.Errorf("calls\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	data = filepath.Join(dir, "named")
	s := open(t, data)
	_, err = s.Load()
	must(t, err)
	must(t, s.SaveIdentity(storagetest.Bare()))
	must(t, s.Close())
	want = append([]string{"fsync ."}, start...) // the identity that was found
	if got := syncCalls(t, strace, data); !slices.Equal(got, want) {
		t.Errorf("calls\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// If etcd's code cannot sync the name of a new log, it returns neither a log nor an error.
func TestFailedSyncOfANewLogIsReported(t *testing.T) {
	strace := findStrace(t)
	for _, how := range []string{childFounds, childJoins} {
		t.Run(how, func(t *testing.T) {
			dir, err := filepath.EvalSymlinks(t.TempDir())
			must(t, err)
			got := runChild(t, dir, how, strace, "-f", "-qq", "-o", "/dev/null",
				"-P", dir, "-e", "trace=fsync", "-e", "inject=fsync:error=EIO:when=2") // the first is the identity's
			if got != 0 {
				t.Fatalf("the start has ended with %d", got)
			}
			goesOn(t, dir, false)
		})
	}
}

// syncCalls returns what start makes durable in a directory.
func syncCalls(t *testing.T, strace, dir string) (calls []string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "strace")
	runChild(t, dir, childStarts,
		strace, "-f", "-qq", "-y", "-s", "4096", "-o", out, "-e", "trace=fsync,fdatasync,/^rename")
	trace, err := os.ReadFile(out)
	must(t, err)
	call := regexp.MustCompile(`(fsync|fdatasync)\(\d+<([^>]*)>|rename\w*\([^"]*"([^"]*)"[^"]*"([^"]*)"`)
	names := strings.NewReplacer(dir+"/", "", dir, ".", filepath.Dir(dir), "..", firstSegment, "segment")
	for _, m := range call.FindAllStringSubmatch(string(trace), -1) {
		if m[1] == "" {
			m[1], m[2] = "rename", m[3]+" "+m[4]
		}
		calls = append(calls, names.Replace(m[1]+" "+m[2]))
	}
	return calls
}

func findStrace(t *testing.T) (path string) {
	t.Helper()
	path, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("no strace")
	}
	if err := exec.Command(path, "-o", "/dev/null", "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	return path
}

// lifeAppends is how many appends the scenario has that is broken at every
// system call.
const lifeAppends = 500

// live is a child that goes through the scenario until a call fails, and counts
// in a mapped file what was acknowledged: not a system call, so that it can be
// killed in any of them and makes none of those that are to fail.
func live(s *Store) int {
	file, err := os.OpenFile(os.Getenv(countEnv), os.O_RDWR, 0)
	if err != nil {
		return wrong("count: %v", err)
	}
	count, err := syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return wrong("count: %v", err)
	}
	c := &scenario{}
	c.addLife(lifeAppends)
	for i, op := range c.ops {
		if err := op.do(s); err != nil {
			break
		}
		binary.LittleEndian.PutUint64(count, uint64(i)+1)
	}
	_ = s.Close() // may fail too
	return 0
}

// life runs the child in a directory, under strace if args are given, and
// returns how many operations were acknowledged.
func life(t *testing.T, dir string, args ...string) (done int) {
	t.Helper()
	must(t, os.RemoveAll(dir))
	count := filepath.Join(t.TempDir(), "count")
	must(t, os.WriteFile(count, make([]byte, 8), 0o600))
	self, err := os.Executable()
	must(t, err)
	args = append(args, self)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), childEnv+"="+childLives, dirEnv+"="+dir, countEnv+"="+count)
	output, err := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code > 0 && code != childRefused && code != 128+9 && code != 137 {
		t.Fatalf("child: %v\n%s", err, output)
	}
	b, err := os.ReadFile(count)
	must(t, err)
	return int(binary.LittleEndian.Uint64(b))
}

// Every write, fsync, rename and unlink of a member's life fails once, or is
// where the process is killed. What was acknowledged is found again; perhaps
// what was under way, too. The usual run breaks one call of each kind, the long run
// seven, and RAFTLOCK_EVERY=1 all of them.
func TestLifeBrokenAtEverySystemCall(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	strace := findStrace(t)
	root, err := filepath.EvalSymlinks(testsize.MemoryDir(t))
	must(t, err)
	dir := filepath.Join(root, "d")
	c := newScenario(t, lifeAppends)
	calls, paths := recordLife(t, strace, dir)
	c.check(t, dir, len(c.ops))
	if calls["unlinkat"] < 5 || calls["write"] < lifeAppends || calls["fsync"] < 20 || calls["renameat"] < 8 {
		t.Fatalf("calls of a life: %v", calls)
	}
	var onPaths []string // or the runtime's own writes would be counted
	for _, path := range paths {
		onPaths = append(onPaths, "-P", path)
	}
	for _, call := range slices.Sorted(maps.Keys(calls)) {
		for _, how := range []string{"error=" + errnoOf(call), "signal=SIGKILL"} {
			t.Run(call+" "+how, func(t *testing.T) {
				stride, broken := max(1, calls[call]/testsize.Pick(1, 7)), 0
				if os.Getenv("RAFTLOCK_EVERY") != "" {
					stride = 1
				}
				for nth := (stride + 1) / 2; nth <= calls[call]; nth += stride {
					args := append([]string{
						strace, "-f", "-qq", "-o", "/dev/null", "-e", "trace=" + call,
						"-e", fmt.Sprintf("inject=%s:%s:when=%d", call, how, nth),
					}, onPaths...)
					if strings.HasPrefix(how, "error=") { // strace sends no signal with this option
						args = append(args, onlyTraced)
					}
					done := life(t, dir, args...)
					if done < len(c.ops) {
						broken++
					}
					c.check(t, dir, done)
				}
				if broken == 0 {
					t.Error("nothing was broken")
				}
			})
		}
	}
}

// recordLife returns how often each system call is made that makes something
// last, and the paths that are written to.
func recordLife(t *testing.T, strace, dir string) (calls map[string]int, paths []string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "strace")
	if done := life(t, dir, strace, onlyTraced, "-f", "-qq", "-y", "-o", out, "-e", "trace=write,fsync,fdatasync,renameat,unlinkat"); done == 0 {
		t.Fatal("nothing was acknowledged")
	}
	trace, err := os.ReadFile(out)
	must(t, err)
	calls = map[string]int{}
	seen := map[string]bool{}
	of := regexp.MustCompile(`^\d+ +(\w+)\((?:\d+<([^>]*)>)?`)
	name := regexp.MustCompile(`"(` + regexp.QuoteMeta(dir) + `[^"]*)"`)
	for line := range strings.Lines(string(trace)) {
		m := of.FindStringSubmatch(line)
		if m == nil || !strings.Contains(line, dir) {
			continue
		}
		calls[m[1]]++
		if strings.HasPrefix(m[2], dir) {
			seen[m[2]] = true
		}
		for _, path := range name.FindAllStringSubmatch(line, -1) {
			seen[path[1]] = true
		}
	}
	return calls, slices.Sorted(maps.Keys(seen))
}

// What is made durable in which order when a snapshot is saved and installed: no
// other test can see an fsync that is missing.
func TestDurableOrderOfSnapshots(t *testing.T) {
	t.Parallel()
	strace := findStrace(t)
	root, err := filepath.EvalSymlinks(testsize.MemoryDir(t))
	must(t, err)
	dir := filepath.Join(root, "d")
	out := filepath.Join(t.TempDir(), "strace")
	life(t, dir, strace, onlyTraced, "-f", "-qq", "-y", "-s", "4096", "-o", out, "-e", "trace=fsync,fdatasync,unlinkat,/^rename")
	trace, err := os.ReadFile(out)
	must(t, err)
	call := regexp.MustCompile(`(fsync|fdatasync)\(\d+<([^>]*)>|(rename|unlink)\w*\([^"\n]*"([^"]*)"(?:[^"\n]*"([^"]*)")?`)
	var calls []string
	for _, m := range call.FindAllStringSubmatch(string(trace), -1) {
		if m[3] == "" {
			m[3], m[4] = m[1], m[2]
		}
		text := strings.TrimSpace(m[3] + " " + strings.TrimPrefix(m[4], dir+"/") + " " + strings.TrimPrefix(m[5], dir+"/"))
		if !strings.Contains(text, ".tmp ") || strings.Contains(text, snapshotsName) {
			calls = append(calls, regexp.MustCompile(`[0-9a-f]{16}`).ReplaceAllString(text, "#"))
		}
	}
	all := strings.Join(calls, "\n")
	save := strings.Join([]string{
		"fsync snapshots/#-#.snap.2.tmp", "rename snapshots/#-#.snap.2.tmp snapshots/#-#.snap", "fsync snapshots",
		"fdatasync wal/#-#.wal", // its record
		"unlink wal/#-#.wal", "fsync wal",
	}, "\n")
	install := strings.Join([]string{
		"fsync snapshots/#-#.snap.4.tmp", "rename snapshots/#-#.snap.4.tmp snapshots/#-#.snap", "fsync snapshots",
		"fdatasync wal/#-#.wal", "fdatasync wal/#-#.wal", "fdatasync wal/#-#.wal", // its record, the state, once more for sure
		"unlink wal/#-#.wal", "fsync wal", "unlink wal/#-#.wal", "fsync wal",
	}, "\n")
	files := "unlink wal/#-#.wal\nfsync wal\nunlink snapshots/#-#.snap\nunlink snapshots/#-#.snap\nfsync snapshots"
	for name, want := range map[string]string{"save": save, "install": install, "files": files} {
		if !strings.Contains(all, want) {
			t.Errorf("%s: no\n%s\nin\n%s", name, want, all[strings.Index(all, "fsync snapshots"):])
		}
	}
}

// errnoOf is what a call fails with: a full disk, where it can.
func errnoOf(call string) string {
	if call == "write" {
		return "ENOSPC"
	}
	return "EIO"
}
