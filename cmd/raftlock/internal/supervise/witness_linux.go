package supervise

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// reach says who has got a signal besides the supervisor.
type reach int

const (
	alone   reach = iota // nobody
	toGroup              // its process group, which the command would be in without a supervisor
	toAll                // all processes, so the command's family has its own copies
)

// witness is an idle child that blocks all signals, so /proc shows those that it was sent. Nobody has a
// reason to signal it alone. The kernel notes a signal at once, even if the witness never gets to run.
type witness struct {
	cmd     *exec.Cmd // nil if it could not be started
	input   *os.File  // it ends when this is closed, so also with the supervisor
	carried signalSet // what its predecessor had got, and no signal of the supervisor has explained
	seen    signalSet // at the last sweep
}

// witnesses stand where the command would be without a supervisor, and where it is.
type witnesses struct {
	inGroup, outside witness
	claimed          map[unix.Signal]Instant // when each signal was last found at one of them
}

// sweepPace is how often the witnesses are checked for signals that the supervisor has not got.
const sweepPace = time.Second

// witnessed reports whether it matters who else has got a signal. Those of job control, and SIGWINCH,
// always go to the command's group, and a second copy does no harm.
func witnessed(sig unix.Signal) bool {
	return !slices.Contains([]unix.Signal{unix.SIGCONT, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU, unix.SIGSTOP, unix.SIGWINCH}, sig)
}

// witnessCommands lists the programs that can be a witness. This program comes last: pidof and
// killall find processes by their executable, and a signal for those would look like one for all.
func witnessCommands() []*exec.Cmd {
	return []*exec.Cmd{exec.Command("/bin/cat"), exec.Command("cat"), exec.Command(self, witnessMode)}
}

// standBy is this program as a witness. Go unblocks the signals that end a program, so it dies of
// those. /proc shows such a signal until the process is reaped.
func standBy(in io.Reader) int {
	dropHandlers()
	_, _ = io.Copy(io.Discard, in) // after an error, the supervisor is gone too
	return 0
}

// startWitness starts the first of the commands that works.
func startWitness(commands []*exec.Cmd, ownGroup bool) (witness, error) {
	theirs, input, err := os.Pipe()
	if err != nil {
		return witness{}, fmt.Errorf("create a pipe: %w", err)
	}
	defer func() { _ = theirs.Close() }() // the witness has its own
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i]
	}
	for _, cmd := range commands {
		cmd.Stdin, cmd.Dir, cmd.Env = theirs, "/", []string{"GOMAXPROCS=1"}
		cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: ownGroup, Pdeathsig: unix.SIGCONT} // it may be stopped
		if err = startBlocking(cmd, &all); err == nil {
			return witness{cmd: cmd, input: input}, nil
		}
	}
	_ = input.Close() // nothing was written
	return witness{}, err
}

// got returns the signals that the witness was sent.
func (w *witness) got() signalSet {
	if w.cmd == nil {
		return w.carried
	}
	return w.carried | pendingSignals(w.cmd.Process.Pid)
}

func (w *witness) dismiss() {
	if w.cmd != nil {
		_, _, _ = w.cmd.Process.Kill(), w.cmd.Wait(), w.input.Close() // how it has ended does not matter
	}
	*w = witness{}
}

// each lists them in the order of their start. So a sender that goes through all processes by
// their age has passed the command when it comes to the first one.
func (w *witnesses) each() []*witness { return []*witness{&w.outside, &w.inGroup} }

func (w *witnesses) dismiss() {
	for _, one := range w.each() {
		one.dismiss()
	}
}

// reachOf says who has got a signal so far.
func (w *witnesses) reachOf(sig unix.Signal) reach {
	switch {
	case w.outside.got().has(sig):
		return toAll
	case w.inGroup.got().has(sig):
		return toGroup
	}
	return alone
}

// startWitnesses must come before the watchdog's first order, which names them.
func (s *supervisor) startWitnesses() {
	s.witnesses.claimed = map[unix.Signal]Instant{}
	for _, w := range s.witnesses.each() {
		if err := s.replace(w, 0); err != nil {
			complain(s.Stderr, "warning: each signal will count as one for raftlock alone: start a witness: "+err.Error())
			return
		}
	}
}

// claim says who else has got a signal that has come at an instant, and readies the witnesses for the
// next one. isCopy is true if that signal was claimed already, as when timeout signals its child and then its group.
func (s *supervisor) claim(sig unix.Signal, at Instant) (r reach, isCopy bool) {
	if r = s.witnesses.reachOf(sig); r == alone {
		last, ok := s.witnesses.claimed[sig]
		return alone, ok && at < last.Add(echoTime)
	}
	for _, w := range s.witnesses.each() {
		if w.got().has(sig) {
			s.renew(w, setOf(sig))
		}
	}
	s.witnesses.claimed[sig] = Now()
	return r, false
}

// sweep forgets the signals that only a witness has got, as from killall cat. They would
// falsify the next signal of the supervisor. It also replaces a witness that is missing or was killed.
func (s *supervisor) sweep() {
	if len(s.arrivals) > 0 {
		return
	}
	for _, w := range s.witnesses.each() {
		got := w.got().only(witnessed)
		if stale := got & w.seen; stale != 0 || w.cmd == nil {
			s.renew(w, stale)
		} else {
			w.seen = got
		}
	}
}

// renew is replace while the command runs.
func (s *supervisor) renew(w *witness, forget signalSet) {
	if s.PauseGC != nil {
		defer s.PauseGC()()
	}
	_ = s.replace(w, forget) // the next sweep tries again
	if s.said != nil {
		_ = s.dog.tellWithin(order{Others: s.family.others}, 0) // at worst, the watchdog ends the witness with the family
	}
}

// replace starts a new witness, because nobody can take back another process's pending signal.
// The old one stays until then, so no signal is missed.
func (s *supervisor) replace(w *witness, forget signalSet) error {
	next, err := startWitness(witnessCommands(), w == &s.witnesses.outside)
	next.carried = w.got() &^ forget
	if w.cmd != nil {
		s.family.others = slices.DeleteFunc(s.family.others, func(pid int) bool { return pid == w.cmd.Process.Pid })
	}
	w.dismiss()
	if *w = next; err == nil {
		s.family.others = append(s.family.others, w.cmd.Process.Pid)
	}
	return err
}
