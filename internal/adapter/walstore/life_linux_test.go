package walstore

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const lifeVariable = "RAFTLOCK_TEST_LIFE_IN"

func machineWith(place string) Machine { return Machine{Boot: "boot-1", Lasting: []string{place}} }

func checkLife(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func beginLife(t *testing.T, m Machine) (*Life, []*Life) {
	t.Helper()
	own, ended := BeginLife(m, "service")
	if own == nil {
		t.Fatal("no life has begun")
	}
	t.Cleanup(func() {
		for _, l := range append(ended, own) {
			checkLife(t, l.Close())
		}
	})
	return own, ended
}

// endedOn returns the IDs that a start takes for ended, and leaves their files as they are.
func endedOn(t *testing.T, m Machine) string {
	t.Helper()
	own, ended := beginLife(t, m)
	checkLife(t, own.Erase())
	var ids []string
	for _, l := range ended {
		ids = append(ids, l.ID())
		checkLife(t, l.Close())
	}
	return strings.Join(ids, " ")
}

func TestLifeEndsOnlyWithItsProcess(t *testing.T) {
	if place := os.Getenv(lifeVariable); place != "" {
		own, _ := BeginLife(machineWith(place), "service")
		id := own.ID()
		child := exec.Command("cat") // it outlives this process
		child.Stdin = os.Stdin
		checkLife(t, child.Start())
		runtime.GC()
		runtime.GC()
		fmt.Println(id)
		_ = child.Wait()
		return
	}
	m := machineWith(filepath.Join(t.TempDir(), "place"))
	input, keepOpen, err := os.Pipe()
	checkLife(t, err)
	defer input.Close()
	defer keepOpen.Close()
	process := exec.Command(os.Args[0], "-test.run=^TestLifeEndsOnlyWithItsProcess$")
	process.Env, process.Stdin = append(os.Environ(), lifeVariable+"="+m.Lasting[0]), input
	output, err := process.StdoutPipe()
	checkLife(t, err)
	checkLife(t, process.Start())
	defer process.Process.Kill()
	id, err := bufio.NewReader(output).ReadString('\n')
	checkLife(t, err)

	if ended := endedOn(t, m); ended != "" {
		t.Errorf("a running process has ended: %s", ended)
	}
	checkLife(t, process.Process.Signal(unix.SIGSTOP))
	_, err = unix.Wait4(process.Process.Pid, nil, unix.WUNTRACED, nil)
	checkLife(t, err)
	if ended := endedOn(t, m); ended != "" {
		t.Errorf("a frozen process has ended: %s", ended)
	}
	checkLife(t, process.Process.Kill())
	_ = process.Wait()     // it was killed
	for start := range 2 { // the first one stops before it has released anything
		if ended := endedOn(t, m); ended != strings.TrimSpace(id) {
			t.Errorf("start %d after the kill finds %q, want %q", start, ended, id)
		}
	}
}

func TestFileOfALivingProcessProvesNothingElsewhere(t *testing.T) {
	for name, fault := range map[string]func(t *testing.T, m *Machine, path string, text []byte){
		"copied to another place": func(t *testing.T, m *Machine, path string, text []byte) {
			m.Lasting = []string{filepath.Join(t.TempDir(), "place")}
			checkLife(t, makePlace(m.Lasting[0]))
			checkLife(t, os.WriteFile(filepath.Join(m.Lasting[0], filepath.Base(path)), text, 0o600))
		},
		"deleted, and restored": func(t *testing.T, _ *Machine, path string, text []byte) {
			checkLife(t, os.Remove(path))
			checkLife(t, os.WriteFile(path, text, 0o600))
		},
		"restored in place": func(t *testing.T, _ *Machine, path string, text []byte) {
			checkLife(t, os.WriteFile(path, text, 0o600))
		},
		"linked": func(t *testing.T, m *Machine, path string, _ []byte) {
			m.Lasting = []string{filepath.Join(filepath.Dir(m.Lasting[0]), "other")}
			checkLife(t, makePlace(m.Lasting[0]))
			checkLife(t, os.Link(path, filepath.Join(m.Lasting[0], filepath.Base(path))))
		},
		"deleted with its directory": func(t *testing.T, m *Machine, _ string, _ []byte) { checkLife(t, os.RemoveAll(m.Lasting[0])) },
	} {
		t.Run(name, func(t *testing.T) {
			m := machineWith(filepath.Join(t.TempDir(), "place"))
			living, _ := beginLife(t, m)
			text, err := os.ReadFile(living.path)
			checkLife(t, err)
			fault(t, &m, living.path, text)
			if ended := endedOn(t, m); ended != "" {
				t.Errorf("it counts as ended: %s", ended)
			}
			checkLife(t, living.Erase())
		})
	}
}

// A second mount of an overlay shows the file with its inode, but on another device, and without its lock.
// A restored image of the machine shows it in another boot.
func TestUnlockedFileMustMatchInEachField(t *testing.T) {
	for field, name := range []string{"format", "ID", "boot", "device", "inode", "birth", "nothing"} {
		m := machineWith(filepath.Join(t.TempDir(), "place"))
		l, _ := beginLife(t, m)
		birth := birthOf(l.fd)
		checkLife(t, l.Close())
		var file unix.Stat_t
		checkLife(t, unix.Stat(l.path, &file))
		fields, want := strings.Fields(fmt.Sprintln(1, l.id, m.Boot, file.Dev, file.Ino, birth)), l.id
		if field < len(fields) {
			fields[field], want = fields[field]+"0", ""
		}
		checkLife(t, os.WriteFile(l.path, []byte(strings.Join(fields, " ")+"\n"), 0o600))
		if ended := endedOn(t, m); ended != want {
			t.Errorf("if %s differs, a start finds %q, want %q", name, ended, want)
		}
		if left, _ := os.ReadDir(m.Lasting[0]); want == "" && len(left) > 0 {
			t.Errorf("if %s differs, a start leaves %v", name, left)
		}
	}
}

// The start has opened the file before the instance has removed it, and gets the lock afterwards.
func TestErasedLifeProvesNothingToAStartThatHasItOpen(t *testing.T) {
	m := machineWith(filepath.Join(t.TempDir(), "place"))
	failed, _ := beginLife(t, m)
	fd, err := unix.Open(failed.path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	checkLife(t, err)
	seen := &Life{id: failed.id, path: failed.path, fd: fd}
	defer seen.Close()
	if !seen.provesEnd(m.Boot) {
		t.Fatal("only the lock should tell that it lives")
	}
	checkLife(t, failed.Erase())
	if seen.provesEnd(m.Boot) {
		t.Error("an instance that has ended in a living process counts as a dead process")
	}
}

func TestLifeNeedsABootAndAPlace(t *testing.T) {
	blocked := filepath.Join(t.TempDir(), "file")
	checkLife(t, os.WriteFile(blocked, nil, 0o600))
	for name, m := range map[string]Machine{"no boot": {Lasting: []string{t.TempDir()}}, "no place": machineWith(blocked)} {
		if own, _ := BeginLife(m, "service"); own != nil {
			t.Errorf("%s: a life has begun", name)
		}
	}
	m := machineWith(blocked)
	m.Lasting = append(m.Lasting, filepath.Join(t.TempDir(), "place"))
	if own, _ := beginLife(t, m); filepath.Dir(own.path) != m.Lasting[1] {
		t.Errorf("the file is %s", own.path)
	}
}

// The instance has ended, but its process goes on. ext4 and XFS give the restored file the inode that has just become free.
func TestErasedLifeProvesNothingWhenItIsRestored(t *testing.T) {
	m := machineWith(filepath.Join(t.TempDir(), "place"))
	closed, _ := beginLife(t, m)
	if birthOf(closed.fd) == 0 {
		t.Skip("this file system has no times of birth")
	}
	backup, err := os.ReadFile(closed.path)
	checkLife(t, err)
	awaitTickOfFileTimes(t, closed.path)
	checkLife(t, closed.Erase())
	checkLife(t, os.WriteFile(closed.path, backup, 0o600))
	if ended := endedOn(t, m); ended != "" {
		t.Errorf("it counts as ended: %s", ended)
	}
}

// awaitTickOfFileTimes returns when new files get a later time than the file has.
func awaitTickOfFileTimes(t *testing.T, path string) {
	file, err := os.Stat(path)
	checkLife(t, err)
	for probe := filepath.Join(filepath.Dir(path), "probe"); ; {
		checkLife(t, os.WriteFile(probe, []byte("x"), 0o600))
		written, err := os.Stat(probe)
		if checkLife(t, err); written.ModTime().After(file.ModTime().Add(10 * time.Millisecond)) { // a birth gets the coarse time
			return
		}
	}
}

// Each process exits without Close, and before it has reached a cluster.
func TestCrashLoopLeavesFewLives(t *testing.T) {
	m := machineWith(filepath.Join(t.TempDir(), "place"))
	for range 100 {
		own, ended := beginLife(t, m)
		for _, l := range append(ended, own) {
			checkLife(t, l.Close())
		}
	}
	if left, _ := os.ReadDir(m.Lasting[0]); len(left) != maxEndedLives+1 {
		t.Errorf("%d files are left", len(left))
	}
}

// Other machines may mount a volume, too, and need not see its locks.
func TestLifeIsNeverOnAVolume(t *testing.T) {
	volume := filepath.Join(t.TempDir(), "volume")
	dead, _ := beginLife(t, machineWith(volume))
	checkLife(t, dead.Close())
	if own, ended := BeginLife(Machine{Boot: "boot-1", Places: []string{volume}, Persistent: []string{volume}}, "service"); own != nil || ended != nil {
		t.Errorf("a start has used the volume: %v, %v", own, ended)
	}
}

// Containers share a host name and a place, and their instances open and close at the same time.
func TestConcurrentStartsTakeNobodyForDead(t *testing.T) {
	m := machineWith(filepath.Join(t.TempDir(), "place"))
	var starts sync.WaitGroup
	for range 4 {
		starts.Go(func() {
			for range 100 {
				own, ended := BeginLife(m, "service")
				for _, l := range ended {
					t.Errorf("%s counts as ended: %v", l.ID(), l.Close())
				}
				if own != nil && own.Erase() != nil { // the others may have spoilt all its tries
					t.Error("a life was not erased")
				}
			}
		})
	}
	starts.Wait()
	if left, _ := os.ReadDir(m.Lasting[0]); len(left) > 0 {
		t.Errorf("files are left: %v", left)
	}
}
