package supervise

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// start makes all processes, or none.
func (s *supervisor) start() (err error) {
	if s.PauseGC != nil {
		resume := s.PauseGC()
		defer resume()
	}
	if err := s.adopt(); err != nil {
		return err
	}
	if err := s.last.open(); err != nil {
		return err
	}
	if s.alarm, err = newAlarm(); err != nil {
		return err
	}
	if s.dog, err = startWatchdog(s.Stderr, s.last.held); err != nil {
		s.alarm.close()
		return err
	}
	s.family.others = append(s.family.others, s.dog.cmd.Process.Pid)
	if s.child, err = startChild(s.Spec); err != nil {
		s.dog.dismiss()
		s.alarm.close()
		return err
	}
	s.family.group = s.child.pid
	s.session, _ = unix.Getsid(0) // it cannot fail for this process
	if err := s.last.aim(s.child.pid); err != nil {
		complain(s.Stderr, "warning: the command will get no SIGTERM if both raftlock and its watchdog are killed: "+err.Error())
	}
	s.startWitnesses()
	s.tty = openTerminal()
	if err := s.release(); err != nil {
		s.abandon()
		return err
	}
	s.said, s.events = s.dog.said, s.child.events
	s.enter(running)
	return nil
}

// armSeconds is how long the watchdog and the gate may take to start. Signals wait for that long.
const armSeconds = 10

// arm gives the watchdog its first order, and waits for the answer. It also waits until the gate
// is ready. Before that, Go would swallow a signal for the command, or crash at a SIGQUIT.
func (s *supervisor) arm() error {
	mark, err := setMark(s.child.pid)
	if err != nil && !errors.Is(err, unix.ESRCH) { // a signal may have ended the gate
		complain(s.Stderr, "warning: if raftlock is killed, its watchdog may miss processes of the command: "+err.Error())
	}
	s.takeEnd() // on a busy machine, the forks may have used up the first one
	first := order{
		Name: s.Name, Grace: s.Grace, Guard: s.Guard, End: s.end,
		Group: s.family.group, Mark: mark, Adopter: s.family.adopter, Others: s.family.others, Shared: s.family.shared,
	}
	if err := s.dog.tell(first); err != nil {
		return err
	}
	seconds := time.Tick(time.Second) // a stop of this process counts as one at most
	for said, ready, waited := s.dog.said, s.child.gate.ready, 0; said != nil || ready != nil; {
		select {
		case <-ready:
			ready = nil
		case word, ok := <-said:
			if !ok {
				return errors.New("the watchdog exited during startup")
			} else if word != saidArmed {
				return fmt.Errorf("the watchdog failed to start: unexpected reply %q", word)
			}
			said = nil
		case end := <-s.Ends:
			s.end = s.dog.offer(s.end, end)
		case <-s.Lost:
			return ErrLate
		case <-seconds:
			if waited++; waited == armSeconds {
				return fmt.Errorf("the watchdog or launcher process did not start within %ds; the command has not run", armSeconds)
			}
		}
	}
	return nil
}

// release lets the gate become the command, once the watchdog is armed.
func (s *supervisor) release() error {
	if err := s.arm(); err != nil {
		return err
	}
	if s.tty.ours(s.Stdin, s.Stdout) && s.tty.foreground() == s.tty.own {
		s.handed = true
		if err := s.tty.give(s.child.pid); err != nil {
			return err
		}
	}
	s.takeAllSignals() // now they end the gate; later, a short command could do its work first
	select {
	case <-s.Lost:
		return ErrLate
	default:
	}
	if s.late(s.end) { // after a stop of this process, the loss may be heard last
		return ErrLate
	}
	opened := make(chan error, 1)
	go func() { opened <- s.openGate() }()
	select {
	case err := <-opened:
		return err
	case by, stopped := <-s.child.events:
		if !stopped {
			return <-opened
		}
		// A stopped gate does not answer, and only we can have it continued.
		s.stoppedBy = by
	case <-time.After(gatePatience):
	}
	s.opened = opened
	return nil
}

// gatePatience is how long new ends, signals and a loss wait for the gate's exec.
// That can take long, as on a network file system.
const gatePatience = 100 * time.Millisecond

// openGate returns when the gate has become the command, or has ended.
func (s *supervisor) openGate() error {
	err := s.child.gate.open()
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return &os.PathError{Op: "execute", Path: s.Path, Err: errno}
	}
	return err
}

// abandon takes back a start. It kills the gate, which may be stopped.
func (s *supervisor) abandon() {
	_ = unix.Kill(s.child.pid, unix.SIGKILL) // it is not reaped, so it is there
	for range s.child.events {               // until it has ended
	}
	s.dog.dismiss()
	_, _ = s.child.reap() // there is an error already
	s.witnesses.dismiss()
	s.leaveTerminal(false)
	s.alarm.close()
}
