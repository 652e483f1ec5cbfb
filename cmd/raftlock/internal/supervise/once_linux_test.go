package supervise

import (
	"io"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Many commands give up their cleanup at a second SIGTERM. While there is a watchdog,
// the kernel must not send one for the supervisor's death.
func TestKilledSupervisorBringsNoSecondSIGTERM(t *testing.T) {
	t.Parallel()
	for _, stopped := range []bool{false, true} {
		r := start(t, job{Script: countsSIGTERM, TTL: long, Grace: time.Second, NoTerminal: true})
		r.hears("ready")
		if dog := r.watchdog(); stopped {
			_ = unix.Kill(dog, unix.SIGSTOP) // the next line checks it
			eventually(t, "the watchdog is stopped", func() bool { return r.child(dog).state == 'T' })
			defer func() { _ = unix.Kill(dog, unix.SIGCONT) }() // it may have ended
		}
		r.kill(unix.SIGKILL)
		r.died()
		if n := r.terms(); n > 1 {
			t.Errorf("the command has got SIGTERM %d times", n)
		}
	}
}

// The watchdog is stopped, so the supervisor sends SIGTERM. The watchdog then wakes up, finds
// that it is due, and must not send another one.
func TestWatchdogThatWakesUpSendsNoSecondSIGTERM(t *testing.T) {
	t.Parallel()
	r := startReady(t, job{Script: countsSIGTERM, TTL: 6 * time.Second, Grace: 2 * time.Second, Guard: 100 * time.Millisecond, NoTerminal: true}, nil)
	dog := r.watchdog()
	_ = unix.Kill(dog, unix.SIGSTOP) // on a slow machine, it may have ended
	eventually(t, "the command has got SIGTERM", func() bool { return r.terms() > 0 || !r.lives() })
	_ = unix.Kill(dog, unix.SIGCONT)
	r.died()
	if n := r.terms(); n > 1 {
		t.Errorf("the command has got SIGTERM %d times", n)
	}
}

// Many commands give up their cleanup at a second SIGTERM. On a busy machine, supervisor and
// watchdog may hear each other late. Here they hear nothing. The second one has a group of
// its own, so that its first signal shows.
func TestCommandGetsOneSIGTERMAtTheEnd(t *testing.T) {
	t.Parallel()
	ends := func(reason Reason) func(*supervisor) {
		return func(s *supervisor) { s.begin(reason); s.stopKiller() }
	}
	watchdog := func(s *supervisor) {
		dog := &watcher{term: s.dog.term, out: io.Discard, log: io.Discard}
		dog.take(order{Group: s.family.group, Grace: s.Grace, End: s.end})
		dog.begin("the time is over")
		<-dog.told
	}
	dies := func(s *supervisor) { _, _ = s.dog.term.file.Read(make([]byte, 8)) }
	for name, c := range map[string]struct {
		first, second func(*supervisor)
		want          unix.Signal
	}{
		"the hold expires after the watchdog's signal": {watchdog, ends(LockLost), unix.SIGKILL},
		"the command ends of the watchdog's signal":    {watchdog, ends(ByItself), unix.SIGKILL},
		"the watchdog becomes due after a loss":        {ends(LockLost), watchdog, unix.SIGKILL},
		"the watchdog becomes due during the cleanup":  {ends(ByItself), watchdog, unix.SIGKILL},
		"the watchdog dies just before its signal":     {dies, ends(Unwatched), unix.SIGTERM},
	} {
		term, err := newTermOnce()
		if err != nil {
			t.Fatal(err)
		}
		defer term.close()
		var s *supervisor
		for _, act := range []func(*supervisor){c.first, c.second} {
			s = byHand(t, nil, nil)
			s.dog.term, s.Grace, s.end = term, long, Now().Add(long)
			act(s)
		}
		_ = unix.Kill(s.family.group, unix.SIGKILL) // the first signal decides the status
		var status unix.WaitStatus
		if _, err := unix.Wait4(s.family.group, &status, 0, nil); err != nil || status.Signal() != c.want {
			t.Errorf("%s: the command has ended of %v, want %v (%v)", name, status.Signal(), c.want, err)
		}
	}
}
