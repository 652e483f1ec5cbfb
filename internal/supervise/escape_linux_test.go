package supervise

import (
	"os"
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
