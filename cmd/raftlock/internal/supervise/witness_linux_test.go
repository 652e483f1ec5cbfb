package supervise

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// An image may have no cat. Each witness also ends by itself when its supervisor dies.
func TestEachProgramIsAWitness(t *testing.T) {
	t.Parallel()
	for _, cmd := range witnessCommands() {
		w, err := startWitness([]*exec.Cmd{exec.Command("/no/such/program"), cmd}, true)
		if err != nil {
			t.Fatal(err)
		}
		pid := cmd.Process.Pid
		if cmd.Path == self {
			eventually(t, "Go handles no signal any more", func() bool { return Ignores(pid, unix.SIGQUIT) && !catches(pid, 64) })
		}
		_, _ = unix.Kill(pid, unix.SIGUSR1), unix.Kill(pid, unix.SIGTERM)
		_ = w.input.Close()
		eventually(t, "it has ended", func() bool { p, _, _ := readProcess(os.ReadFile, pid); return p.ended() })
		if got := w.got(); !got.has(unix.SIGTERM) || !got.has(unix.SIGUSR1) || got.has(unix.SIGHUP) {
			t.Errorf("%s has got %b", cmd.Path, got)
		}
		w.dismiss()
	}
}

func catches(pid int, sig unix.Signal) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "SigCgt:")
	var caught signalSet
	_, _ = fmt.Sscanf(rest, "%x", &caught)
	return caught.has(sig)
}

// The watchdog may read the table between the start of a witness and the order that names it.
func TestWatchdogForgetsANewWitness(t *testing.T) {
	t.Parallel()
	const supervisor, command, witness = 1 << 28, 1<<28 + 1, 1<<28 + 2 // above every real pid
	table := map[int]process{
		os.Getpid(): {pid: os.Getpid(), parent: supervisor, group: os.Getpid()},
		witness:     {pid: witness, parent: supervisor, group: witness},
	}
	end := Now().Add(long)
	dog := &watcher{out: io.Discard}
	dog.take(order{Group: command, Adopter: supervisor, End: end})
	before := dog.family().living(table)
	dog.take(order{Others: []int{witness}})
	if after := dog.family().living(table); len(before) != 1 || len(after) != 0 || dog.End != end {
		t.Errorf("the family is %v, and then %v; the end has moved by %v", before, after, dog.End.Sub(end))
	}
}
