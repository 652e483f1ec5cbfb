package supervise

import (
	"os"
	"slices"
	"testing"
	"time"
)

// The command dies of the watchdog's SIGTERM, and the supervisor sees that before it
// hears the watchdog. A descendant with a session of its own is ended all the same.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestDaemonIsEndedIfTheWatchdogIsHeardLate(t *testing.T) {
	r := &rig{t: t, dir: t.TempDir()}
	t.Chdir(r.dir)
	if err := os.WriteFile("stubborn", []byte(stubborn), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", "setsid sh stubborn & wait"}, Env: os.Environ(),
		Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Name: "jobs", Grace: 500 * time.Millisecond,
	}
	s := &supervisor{Spec: spec, end: Now().Add(long), family: family{known: map[int]int{}}}
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	daemon := r.command()
	s.family.left(true) // notes the daemon, as this process adopts no orphans

	// The watchdog's time is over: the last renewal has not reached it.
	if err := s.dog.tell(order{End: Now().Add(spec.Grace)}); err != nil {
		t.Fatal(err)
	}
	for range s.events { // until the command has ended
	}
	s.events = nil
	s.look()
	if result, err := s.run(); err != nil || result.Reason != OutOfTime {
		t.Errorf("%+v, %v", result, err)
	}
	if p := r.child(daemon.pid); p.started == daemon.started && !p.ended() {
		t.Error("the daemon runs without the lock")
		s.family.kill(true)
	}
}

// Each process of a job starts the next and ends at once. So the job's group has no
// leader, and the process table rarely shows one of them alive.
func TestChainInAnotherGroupIsEnded(t *testing.T) {
	t.Parallel()
	// After a failure, the removal of the directory ends the chain.
	const script = "echo 'trap \"\" TERM; sh chain &' >chain\nbash -c 'set -m; sh chain & wait'\n"
	for name, j := range map[string]job{
		"left behind": {Script: script + "say ready"},
		"lost":        {Script: script + forever, LostLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			j.TTL, j.Grace = long, 20*time.Millisecond
			r := start(t, j)
			r.hears("ready")
			r.result()
			r.died()
		})
	}
}

// A member that has ended stands for its group, in which it may have left a child.
func TestTargetsOfASignal(t *testing.T) {
	const command = 1 << 30 // above every real pid
	f := family{group: command, known: map[int]int{}}
	table := map[int]process{}
	for _, p := range []process{
		{pid: command, group: command},
		{pid: command + 2, parent: command, group: command + 1, state: 'Z'}, // the leader is gone
		{pid: command + 3, group: command + 3},                              // a stranger
		{pid: command + 4, parent: command, group: command + 3},
		{pid: command + 5, parent: command, group: command + 3, state: 'Z'},
		{pid: command + 6, parent: command, group: -1, state: 'X'},
		{pid: command + 7, parent: command, group: 0}, // of another PID namespace
	} {
		table[p.pid] = p
	}
	want := []int{-(command + 1), -command, command + 4, command + 7}
	if got := f.targets(table, true); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
