package supervise

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// stubborn ignores SIGTERM. It outlasts the patience of a test, and then ends by itself.
const stubborn = "trap '' TERM\necho $$ >pid.tmp && mv pid.tmp ready\nsleep 45\n"

// innerLock is a shell command that runs a script under a second supervisor. That
// one gives its command minutes to end, so only the outer watchdog can end it in time.
func innerLock(t *testing.T, script string) string {
	t.Helper()
	text, err := json.Marshal(job{Script: script, TTL: long, Grace: long / 3})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "job")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`env %s="$(cat %s)" %s`, jobEnv, file, self)
}

// command waits until the stubborn script runs, and returns its process.
func (r *rig) command() process {
	r.t.Helper()
	r.hears("ready")
	return r.child(r.pidIn("ready"))
}

// pidIn reads a number that the script has written to a file.
func (r *rig) pidIn(file string) (pid int) {
	r.t.Helper()
	if text, err := os.ReadFile(filepath.Join(r.dir, file)); err != nil {
		r.t.Fatal(err)
	} else if _, err := fmt.Sscan(string(text), &pid); err != nil {
		r.t.Fatal(err)
	}
	return pid
}

// The outer supervisor is killed. Its watchdog ends the inner command too, though
// that has a group of its own and loses its parent on the way.
func TestLockWithinALock(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"two locks":   "exec " + innerLock(t, stubborn),
		"three locks": "exec " + innerLock(t, "exec "+innerLock(t, stubborn)),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: script, TTL: long, Grace: 300 * time.Millisecond})
			inner := r.command().parent
			r.kill(unix.SIGKILL)
			eventually(t, "the watchdog has begun", func() bool { return strings.Contains(r.log.String(), "nobody renews") })
			// The watchdog's SIGKILL does this a moment later. Here it always
			// comes before the watchdog's next look.
			_ = unix.Kill(inner, unix.SIGKILL) // it may be dead already
			r.died()
		})
	}
}

// The watchdog notes the command's descendants at each renewal. So it finds them when
// their parents die together with the supervisor.
func TestOrphansOfAKilledSupervisor(t *testing.T) {
	t.Parallel()
	dog := &watcher{out: &lockedBuffer{}}
	r := start(t, job{Script: "exec " + innerLock(t, stubborn), TTL: long})
	command := r.command()
	inner, outerDog := command.parent, r.watchdog()
	dog.take(order{Group: inner, End: Now().Add(long)})
	dog.take(order{End: Now().Add(long)})
	dog.finishRead()

	// This test is the only watchdog of the outer lock from here on.
	r.kill(unix.SIGSTOP)
	for _, pid := range []int{outerDog, r.cmd.Process.Pid, inner} {
		if err := unix.Kill(pid, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the command is an orphan", func() bool { return r.child(command.pid).parent != inner })
	dog.family().kill(true)
	r.died()
}

// A pid that the system has given to another process is no member any more.
func TestReusedPidIsNoMember(t *testing.T) {
	f := family{group: -10, known: map[int]int{}}
	f.living(map[int]process{-10: {pid: -10, group: -10}, -11: {pid: -11, parent: -10, group: -11, started: 5}})
	for started, want := range []int{5: 1, 6: 0} {
		again := family{group: f.group, known: maps.Clone(f.known)}
		if got := again.living(map[int]process{-11: {pid: -11, group: -11, started: started}}); len(got) != want {
			t.Errorf("a process that started at %d: members %v, want %d", started, got, want)
		}
	}
}
