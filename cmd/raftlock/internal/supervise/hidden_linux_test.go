package supervise

import (
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// startHidden runs a job whose script starts "$hidden": a shell that /proc hides. At SIGTERM, that
// shell takes a moment to clean up, without a child. Then it says "clean".
// within is an optional wrapper command, such as unshare. The mount and the supervisor run inside it.
func startHidden(t *testing.T, j job, within ...string) *rig {
	t.Helper()
	const hide = "mount -t proc -o hidepid=2,gid=65534 proc /proc && exec setpriv --bounding-set=-all --inh-caps=-all "
	probe := exec.Command("sh", "-c", hide+"test ! -e /proc/1/stat")
	probe.SysProcAttr = &unix.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("hide processes: %v: %s", err, out)
	}
	run := hide + `"$0"`
	if len(within) > 0 {
		if out, err := exec.Command(within[0], append(within[1:], "true")...).CombinedOutput(); err != nil {
			t.Skipf("%v: %v: %s", within, err, out)
		}
		run = "exec " + strings.Join(within, " ") + " sh -c '" + run + `' "$0"`
	}
	// A program that its user cannot read is not dumpable.
	j.Before = `cp /bin/sh sh && chmod 111 sh && export hidden='./sh hidden' && cat >hidden <<'END'
trap 'i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; : >clean; exit' TERM
: >ready
for i in $(seq 3000); do sleep 0.01; done
END
` + run
	j.TTL, j.Grace, j.NoTerminal, j.OwnMounts = long, patience/2, true, true
	return start(t, j)
}

// With hidepid, the table lacks a process that is not dumpable. It must get its time after SIGTERM.
func TestHiddenProcessOfTheGroupMayCleanUp(t *testing.T) {
	t.Parallel()
	t.Run("left behind", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "$hidden & until [ -e ready ]; do sleep 0.01; done"})
		if o := r.result(); o.Reason != ByItself || r.lives() || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("left behind in a container", func(t *testing.T) { // process 1 is the supervisor, so /proc shows it
		t.Parallel()
		r := startHidden(t, job{Script: "$hidden & until [ -e ready ]; do sleep 0.01; done"}, "unshare", "--pid", "--fork", "--kill-child")
		if o := r.result(); o.Reason != ByItself || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("lost", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "exec $hidden", LostLater: true})
		if o := r.result(); o.Reason != LockLost || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("supervisor killed", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "exec $hidden"})
		r.hears("ready")
		r.kill(unix.SIGKILL)
		if r.died(); !r.has("clean") {
			t.Error("it was killed before its cleanup")
		}
	})
}
