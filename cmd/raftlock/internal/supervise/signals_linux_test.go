package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Go handles a signal on any thread. The gate's exec ends that thread, and the signal would be lost.
func TestGateCatchesNoSignalOfTheCommand(t *testing.T) {
	c, err := startChild(Spec{Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.cmd.Process.Kill() // it is not reaped, so it is there
		for range c.events {
		}
		_, _ = c.reap() // the status is known
	}()
	<-c.gate.ready
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid)) // an error fails the scan
	_, rest, _ := strings.Cut(string(status), "SigCgt:")
	var caught uint64
	_, err = fmt.Sscanf(rest, "%x", &caught)
	for _, sig := range []unix.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, 35, 64} {
		if err != nil || caught&(1<<(sig-1)) != 0 {
			t.Errorf("a ready gate catches %v (%v)", sig, err)
		}
	}
}

// A script dies of the SIGTERM that is passed on, and leaves its worker behind. The worker has got
// that signal too, and may give up its cleanup at a second one. A job in another group has got none.
func TestWorkerOfAScriptGetsOneSIGTERM(t *testing.T) {
	t.Parallel()
	r := start(t, job{TTL: long, Grace: long / 4, NoTerminal: true, Script: `
		bash -c 'set -m; sh -c "echo \$\$ >job; exec sleep 600" &'
		(trap 'echo >>terms' TERM; say ready; until test -e go; do sleep 0.05; done) &
		until test -s job; do sleep 0.05; done
		trap 'until test -e terms; do sleep 0.05; done; trap - TERM; kill $$' TERM # or two signals may merge
		say waiting
		wait`})
	r.hears("ready")
	r.hears("waiting")
	other := r.pidIn("job")
	r.kill(unix.SIGTERM)
	eventually(t, "the job has ended", func() bool { p := r.child(other); return p.pid == 0 || p.ended() })
	r.tell("go")
	if o := r.result(); o.Code != -int(unix.SIGTERM) || r.terms() != 1 {
		t.Errorf("the worker has got SIGTERM %d times: %+v", r.terms(), o)
	}
}

// The command has ended, and its worker cleans up after a SIGTERM. Then the lock is lost, or nobody
// renews it. The daemon must get SIGTERM now, and the worker no second one.
func TestLossDuringTheCleanupSignalsOnlyDaemons(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*rig){
		"supervisor": func(r *rig) { r.tell("ready") },
		"watchdog":   func(r *rig) { r.kill(unix.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The daemon stays the worker's child, so the watchdog finds it without a supervisor.
			r := start(t, job{TTL: long, Grace: long / 4, LostLater: true, NoTerminal: true, Script: `
				(setsid sh -c 'echo $$ >daemon; exec sleep 45' &
				trap 'echo >>terms' TERM; trap 'say resized' WINCH; say waiting; until test -e go; do sleep 0.02; done) &
				until test -s daemon && test -e waiting; do sleep 0.02; done`})
			defer r.tell("go")
			eventually(t, "the worker has got SIGTERM", func() bool { return r.terms() > 0 })
			r.kill(unix.SIGWINCH)
			r.hears("resized") // so the supervisor has noted its SIGTERM
			daemon := r.pidIn("daemon")
			lose(r)
			eventually(t, "the daemon has ended", func() bool { p := r.child(daemon); return p.pid == 0 || p.ended() })
			r.tell("go")
			r.died()
			if n := r.terms(); n != 1 {
				t.Errorf("the worker has got SIGTERM %d times", n)
			}
		})
	}
}

// The lock is lost, and the supervisor is stopped after its SIGTERM. Another holder may run already,
// so SIGKILL must not wait for the last end.
func TestLossBringsSIGKILLWithoutTheSupervisor(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: countsSIGTERM, TTL: long, Grace: time.Second, LostLater: true, NoTerminal: true})
	eventually(t, "the command has got SIGTERM", func() bool { return r.terms() > 0 || r.gone.Load() })
	_ = r.cmd.Process.Signal(unix.SIGSTOP) // on a slow machine, it may have ended
	r.died()
}

// The supervisor tells of a loss, and is killed before its SIGTERM. Then the watchdog must send that.
//
// It is not parallel: a slow start of the watchdog continues the supervisors that other tests have stopped.
func TestLossBringsSIGTERMIfTheSupervisorIsKilled(t *testing.T) {
	group := byHand(t, nil, nil).family.group
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer dog.dismiss()
	for _, o := range []order{{Group: group, Grace: long / 4, End: Now().Add(long)}, {KillAt: Now().Add(long / 4)}} {
		if err := dog.tell(o); err != nil {
			t.Fatal(err)
		}
	}
	_ = dog.orders.Close() // as at the supervisor's death
	eventually(t, "the command has ended", func() bool { p, _, _ := readProcess(os.ReadFile, group); return p.ended() })
}

// ^Z and fg have both come while the supervisor was busy. If it stopped the command for a
// moment, it could take the command's next stop for that ^Z, and stop the job again.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestStopThatIsOverIsNotPassedOn(t *testing.T) {
	const between = 10000 // gives the command time to hear a SIGTSTP before SIGCONT drops it
	signals, ready := make(chan os.Signal, between+3), filepath.Join(t.TempDir(), "ready")
	s := &supervisor{end: Now().Add(long), family: family{known: map[int]int{}}, Spec: Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", `trap 'exit 1' TSTP; trap 'exit 0' USR1; : >"$0"; while :; do :; done`, ready},
		Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Signals: signals,
	}}
	defer s.last.close()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the command has set its traps", func() bool { _, err := os.Stat(ready); return err == nil })
	signals <- unix.SIGTSTP
	for range between {
		signals <- unix.SIGWINCH
	}
	signals <- unix.SIGCONT
	signals <- unix.SIGUSR1
	if result, err := s.run(); err != nil || !result.State.Success() {
		t.Errorf("%v, %v", result.State, err)
	}
}

// On a busy machine, a signal is passed on to a gate that has not become the command yet.
func TestSignalDuringASlowStartOfTheGate(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2} {
		r := start(t, job{Script: "exit 5", TTL: long, StopGate: true, NoTerminal: true})
		r.hears("gate")
		gate := r.pidIn("gate")
		eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
		r.kill(sig)
		eventually(t, "the signal is passed on", func() bool { return firstPending(gate, sig) != 0 })
		r.kill(unix.SIGCONT)
		if o := r.result(); o.Code != -int(sig) || o.Error != "" {
			t.Errorf("%+v, want an end by %v", o, sig)
		}
	}
}

// The user has called the command off while raftlock was starting. If the gate opened first,
// a short command could do all its work before the signal.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestSignalBeforeTheStartKeepsTheCommandFromRunning(t *testing.T) {
	for _, sig := range []unix.Signal{unix.SIGINT, unix.SIGTERM} {
		signals, ran := make(chan os.Signal, 1), filepath.Join(t.TempDir(), "ran")
		signals <- sig
		s := &supervisor{end: Now().Add(long), family: family{known: map[int]int{}}, Spec: Spec{
			Path: "/bin/sh", Args: []string{"sh", "-c", `: >"$0"`, ran},
			Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Signals: signals,
		}}
		if err := s.start(); err != nil {
			t.Fatal(err)
		}
		// On a busy machine, the supervisor's next turn may come this late.
		eventually(t, "the child has ended", func() bool { p, _, _ := readProcess(os.ReadFile, s.child.pid); return p.ended() })
		result, err := s.run()
		s.last.close()
		if _, missing := os.Stat(ran); missing == nil || err != nil || s.child.killedBy != sig {
			t.Errorf("%v: the command has run: %t; %v, %v", sig, missing == nil, result.State, err)
		}
	}
}

// systemd sends its signal to all processes of a service. The command may catch it and exit while
// the supervisor's copy is still on its way. That copy must not count as a later SIGINT.
//
// It is not parallel: Run continues stopped children of this process.
func TestSIGINTOnItsWayAtTheEndIsNotLate(t *testing.T) {
	caught, signals, delivered := filepath.Join(t.TempDir(), "caught"), make(chan os.Signal, 1), false
	flush := func() {
		if _, err := os.Stat(caught); err == nil && !delivered {
			delivered = true
			signals <- unix.SIGINT
		}
	}
	result, err := Run(Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", `: >"$0"`, caught}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr,
		End: Now().Add(long), Signals: signals, FlushSignals: flush,
	})
	flush()
	if err != nil || result.Interrupted || len(signals) > 0 {
		t.Errorf("%+v, %v; %d signals are left for the caller", result, err, len(signals))
	}
}
