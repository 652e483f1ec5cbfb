package supervise

import (
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A command may use up a limit on tasks, such as TasksMax of systemd. A Go program that
// needs another thread then crashes. The test counts threads, as root has no such limit.
func TestArmedWatchdogNeedsNoNewThread(t *testing.T) {
	t.Setenv("GOMAXPROCS", "32") // a large machine
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = command.Process.Kill(), command.Wait() }()
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer dog.dismiss()
	threadsAfter := func(word string, orders ...order) int {
		for _, o := range orders {
			if err := dog.tell(o); err != nil {
				t.Fatal(err)
			}
		}
		if said := <-dog.said; said != word {
			t.Fatalf("the watchdog says %q, want %q", said, word)
		}
		table, err := processes()
		if err != nil {
			t.Fatal(err)
		}
		return table[dog.cmd.Process.Pid].threads
	}
	end := Now().Add(time.Hour)
	armed := threadsAfter(saidArmed, order{Name: "a", Group: command.Process.Pid, End: end})
	renewals := slices.Repeat([]order{{End: end}}, 50) // their garbage starts the collector
	if ending := threadsAfter(saidEnding, append(renewals, order{End: Now()})...); ending > armed {
		t.Errorf("the watchdog was armed with %d threads, and now has %d", armed, ending)
	}
}

// GODEBUG is meant for the command. It can make Go's runtime write to the log, and all
// goroutines then wait for a reader who has stopped reading.
func TestWatchdogIgnoresGODEBUG(t *testing.T) {
	t.Setenv("GODEBUG", "gctrace=1")
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = command.Process.Kill(), command.Wait() }()
	unread, log := fullPipe(t)
	dog, err := startWatchdog(log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unread.Close(), dog.dismiss() }()
	first := order{Name: "a", Group: command.Process.Pid, End: Now().Add(time.Hour)}
	for _, o := range append(slices.Repeat([]order{first}, 50), order{End: Now()}) { // their garbage starts the collector
		if err := dog.tell(o); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the watchdog ends the command", func() bool {
		select {
		case word := <-dog.said:
			return word == saidEnding
		default:
			return false
		}
	})
}
