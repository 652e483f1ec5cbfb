package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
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
		if said := nextStep(dog); said != word {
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

// nextStep is the next word with which a watchdog says what it has done.
func nextStep(dog *watchdog) string {
	if said := <-dog.said; said != saidDue {
		return said
	}
	return <-dog.said
}

// armedWatchdog starts a watchdog that has an hour left for a command.
func armedWatchdog(t *testing.T) *watchdog {
	t.Helper()
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dog.dismiss() })
	if err := dog.tell(order{Name: "a", Group: command.Process.Pid, End: Now().Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if said := <-dog.said; said != saidArmed {
		t.Fatalf("the watchdog says %q, want %q", said, saidArmed)
	}
	return dog
}

// Each lock of a set brings new ends. A watchdog that reads the table for each of them
// falls behind, and ends the command although all locks were renewed.
func TestWatchdogCatchesUpWithNewEnds(t *testing.T) {
	const ends = 500
	dog := armedWatchdog(t)
	lines := strings.Repeat(fmt.Sprintf(`{"End":%d}`+"\n", Now().Add(time.Hour)), ends) + `{"End":1}` + "\n"
	if err := dog.orders.SetWriteDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if _, err := dog.orders.WriteString(lines); err != nil {
		t.Fatal(err)
	}
	if said := nextStep(dog); said != saidEnding {
		t.Fatalf("the watchdog says %q, want %q", said, saidEnding)
	}
	counts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", dog.cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(counts), "syscr:")
	var reads int
	if _, err := fmt.Sscan(rest, &reads); err != nil {
		t.Skip("this kernel does not count reads")
	}
	table, err := processes()
	if err != nil {
		t.Fatal(err)
	}
	if tables := reads / (2 * len(table)); tables > ends/5 { // two reads for each process
		t.Errorf("the watchdog has read the table about %d times for %d ends that came together", tables, ends)
	}
}

// GOGC and GOMEMLIMIT are meant for the command. Without a collector, the watchdog would
// grow with each renewal.
func TestWatchdogKeepsItsCollector(t *testing.T) {
	t.Setenv("GOGC", "off")
	t.Setenv("GOMEMLIMIT", "64GiB")
	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", armedWatchdog(t).cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for entry := range strings.SplitSeq(string(env), "\x00") {
		if entry == "GOGC=off" || entry == "GOMEMLIMIT=64GiB" {
			t.Errorf("the watchdog has %s", entry)
		}
	}
}

// The watchdog is paused over an end, and a new end waits in its pipe. When it wakes up, it
// may notice the time first. It must not end a command whose lock was renewed.
func TestPausedWatchdogReadsNewEndsFirst(t *testing.T) {
	dog := armedWatchdog(t)
	pid := dog.cmd.Process.Pid
	for range 10 {
		end := Now().Add(200 * time.Millisecond)
		if err := dog.tell(order{End: end}); err != nil {
			t.Fatal(err)
		}
		<-time.After(50 * time.Millisecond) // it sets its timer
		if err := errors.Join(unix.Kill(pid, unix.SIGSTOP), dog.tell(order{End: Now().Add(time.Hour)})); err != nil {
			t.Fatal(err)
		}
		late := Now() >= end
		<-time.After(end.Sub(Now()))
		_ = unix.Kill(pid, unix.SIGCONT) // the SIGSTOP has found it
		<-time.After(pace)
		if late {
			t.Skip("this machine is too busy to renew in time")
		}
	}
	if said := dog.dismiss(); len(said) > 0 {
		t.Errorf("the watchdog says %q", said)
	}
}
