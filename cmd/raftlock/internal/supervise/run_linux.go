package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Supported says whether Run can work here.
const Supported = true

// Run runs a command until it and what it has started have ended, or ends it
// before the last end that it heard of. It blocks that long.
//
// Errors, all of which mean that the command has not run: ErrUnsupported;
// ErrLate; a *os.PathError with the Op "execute" around the reason why the program
// cannot be executed; what else the system refused.
func Run(spec Spec) (Result, error) {
	if spec.late(spec.End) {
		return Result{}, ErrLate
	}
	s := &supervisor{Spec: spec, end: spec.End, family: family{known: map[int]int{}}}
	defer s.last.close()
	if err := s.start(); err != nil {
		return Result{}, err
	}
	return s.run()
}

// ReapChildren takes note of all children that have ended. A process that outlives a Run with
// Spec.Adopt needs it for the command's daemons. It must not be called during a Run.
func ReapChildren() {
	for {
		if pid, _ := unix.Wait4(-1, nil, unix.WNOHANG, nil); pid <= 0 {
			return
		}
	}
}

// late reports whether a watchdog with this end would end the command at once.
func (s Spec) late(end Instant) bool { return Now() >= s.dueAt(end) }

// dueAt is when the watchdog sends SIGTERM for an end.
func (s Spec) dueAt(end Instant) Instant { return end.Add(-s.Guard - s.Grace) }

// supervisor is the state of Run, which one goroutine has.
type supervisor struct {
	Spec
	end     Instant
	family  family
	session int // of this process
	alarm   *alarm
	last    lastSignal
	dog     *watchdog
	said    <-chan string // dog's, nil when that is gone
	child   *child
	tty     *terminal
	handed  bool // the command is to have the terminal when we have it
	queued  bool // the command is stopped because it wants the terminal, and we cannot stop with it
	asked   bool // we have got a SIGTSTP, and no SIGCONT since
	undone  bool // we have continued the command because we could not stop with it
	looks   int  // for how many more ticks a SIGSTOP may be the late answer to a stop that we have ended

	hadTerminal          bool // the command had it when a signal ended it, and we have taken it back
	ticksWithoutTerminal int  // since it has hung up

	// These are set only if the gate's answer is late, or the child has stopped before it came.
	opened    <-chan error
	stoppedBy unix.Signal

	interrupted bool // see Result
	broadcast   bool // likewise

	signalled bool      // we have passed on a signal that asks the command to terminate
	lingerEnd Instant   // zero until the command has exited and left processes running
	left      []process // those that were seen last; see look
	cutShort  string    // see Result
	shutdown  shutdown
	sighups   sighups
	insisted  bool      // a second signal has come during the shutdown
	survivors []process // see noteSurvivors

	events     <-chan unix.Signal // child's, nil when that has ended
	ended      bool               // it has; events is nil before its start, too
	due        bool               // the watchdog may have sent SIGTERM, or keepTime SIGKILL
	stopping   bool               // SIGKILL is planned
	terminated bool               // begin has sent SIGTERM to all
	reason     Reason
	killAt     Instant
	killer     *time.Timer // kills the group at killAt; nil if none is set
	killed     bool        // look has sent SIGKILL
	over       bool
}

// start makes the three processes, or none.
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
	s.tty = openTerminal()
	if err := s.release(); err != nil {
		s.abandon()
		return err
	}
	s.said, s.events = s.dog.said, s.child.events
	return nil
}

// adopt has orphans fall to this process, and notes whose they cannot be.
func (s *supervisor) adopt() error {
	if !s.Adopt {
		return nil
	}
	table, err := processes()
	if err != nil {
		return err
	}
	s.family.adopter = os.Getpid()
	for _, p := range table {
		if p.parent == s.family.adopter {
			s.family.others, s.family.shared = append(s.family.others, p.pid), unix.Getpgrp()
		}
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("adopt orphans: %w", err)
	}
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
	s.leaveTerminal(false)
	s.alarm.close()
}

func (s *supervisor) run() (Result, error) {
	defer s.alarm.close()
	if s.stoppedBy != 0 {
		s.keepTime(func() { s.stopped(s.stoppedBy) })
	}
	s.attend()
	// The watchdog goes first: until the command is reaped, the number of its group
	// belongs to nobody else.
	if s.dismissWatchdog() && s.reason == ByItself {
		// The command has not ended by itself after all, so its daemons must end too.
		s.stop(OutOfTime)
		s.look()
		s.attend()
	}
	return s.finish()
}

// attend handles events until nobody of the family runs any more.
func (s *supervisor) attend() {
	var ticks <-chan time.Time
	if s.tty != nil {
		ticks = time.Tick(terminalPace)
	}
	for !s.over {
		if err := s.alarm.set(s.next()); err != nil {
			s.begin(Unwatched)
		}
		lost := s.Lost
		if s.reason != ByItself {
			lost = nil
		}
		select {
		case end := <-s.Ends:
			s.extend(end)
		case <-lost:
			s.begin(LockLost)
		case <-s.Stop:
			s.forceShutdown()
		case sig := <-s.Signals:
			s.takeSignals(sig)
		case sig := <-s.Terms: // last: an older SIGTSTP must not stop the cleanup
			s.takeSignals(append(waiting(s.Signals), sig)...)
		case <-s.Resizes:
			s.pass(unix.SIGWINCH)
		case <-s.Children:
			s.keepTime(s.reapNewOrphans)
		case sig, ok := <-s.events:
			if ok {
				s.keepTime(func() { s.stopped(sig) })
			} else {
				s.takeAllSignals() // they are not late: the command may have got its own copy, and caught it
				s.events, s.ended, s.sighups.commandEnd = nil, true, Now()
			}
		case word, ok := <-s.said:
			s.heard(word, ok)
		case <-ticks:
			s.keepTime(s.tick)
		case <-s.alarm.c:
		}
		s.look()
	}
}

// next is when there will be something to do.
func (s *supervisor) next() Instant {
	switch {
	case s.ended && s.shutdown.signal != 0 && !s.stopping: // no signal tells of the end of a grandchild
		return min(s.termAt(s.end), Now().Add(5*pace))
	case s.lingering(): // no signal tells of a process that becomes a daemon
		return min(s.termAt(s.end), s.lingerEnd, Now().Add(10*pace))
	case !s.stopping:
		return s.termAt(s.end)
	case !s.killed:
		return min(s.killAt, Now().Add(5*pace))
	}
	return Now().Add(pace)
}

// termAt is when the supervisor sends SIGTERM for an end, if the watchdog has not.
func (s Spec) termAt(end Instant) Instant { return s.killBy(end).Add(-s.Grace) }

// killBy is the supervisor's last time for SIGKILL. The watchdog is half a Guard earlier.
func (s Spec) killBy(end Instant) Instant { return end.Add(-s.Guard / 2) }

// begin ends the command.
func (s *supervisor) begin(reason Reason) {
	if s.reason != ByItself {
		return
	}
	if s.lingering() {
		s.cutShort = s.describe(s.left)
	}
	s.stop(reason)
	s.terminated = true
	if reason == LockLost { // this process may be stopped before its SIGKILL
		_ = s.dog.tellWithin(order{KillAt: s.killAt}, 0) // at worst, the watchdog keeps to the last end
	}
	s.keepTime(func() { s.family.terminate(s.dog.term, s.killAt) })
	s.noteTerminal()
}

// stop notes that the command has been told to end, and until when it may.
func (s *supervisor) stop(reason Reason) {
	if s.reason == ByItself {
		s.reason = reason
	}
	at := min(Now().Add(s.Grace), s.killBy(s.end))
	if !s.stopping || at < s.killAt {
		s.killAt = at
		s.stopKiller()
		s.killer = s.family.signalAt(at, unix.SIGKILL)
	}
	if !s.stopping {
		s.survivors = s.left // there may be no time for another look
	}
	s.stopping = true
}

// stopKiller must be called before the command is reaped, which frees the number of its group.
func (s *supervisor) stopKiller() {
	if s.killer != nil {
		s.killer.Stop()
	}
}

// look does what is due.
func (s *supervisor) look() {
	if s.Adopt {
		s.child.reapTraced()
	}
	s.takeEnd() // attend picks events at random
	if !s.stopping && Now() >= s.termAt(s.end) {
		s.begin(OutOfTime)
	}
	// The command may have died of the watchdog's SIGTERM. Then the watchdog must stay until the daemons have ended.
	if s.events == nil && (s.due || Now() >= s.dueAt(s.end)) {
		s.begin(OutOfTime)
	}
	if s.insisted && !s.terminated {
		s.begin(ByItself)
	}
	if s.stopping && Now() >= s.killAt {
		s.keepTime(s.family.kill)
		s.killed = true
	}
	if s.events != nil {
		if s.stopping && !s.killed {
			s.keepTime(func() { s.left = s.family.left() })
			s.noteSurvivors()
		}
		return
	}
	// The command has ended; what it leaves behind must end too.
	s.keepTime(func() { s.over = s.gone() || s.stopping && staysBlind(s.killAt) })
	if s.stopping {
		s.noteSurvivors()
	}
	switch {
	case s.over || s.terminated || s.reason != ByItself:
	case s.shutsDown():
		s.awaitRest()
	default:
		s.linger()
	}
}

// gone reports whether nobody of the family runs any more. Who was born while the
// table was read may be missing in it. But then a parent has ended since, and
// waits for its end to be noted, here, as there is nobody else to do it.
func (s *supervisor) gone() bool {
	counts := func(p process) bool { return !s.spares(p) }
	// Two looks at most: a family that keeps forking must not put off its signals.
	for range 2 {
		if s.left = s.family.left(); slices.ContainsFunc(s.left, counts) || hidesProcesses() && s.child.groupRuns() {
			return false
		}
		if s.reapOrphans() == 0 {
			// /proc may still hide a process of the group (hidepid).
			_ = unix.Kill(-s.family.group, unix.SIGKILL)
			return true
		}
	}
	return false
}

// spares reports whether a member may outlive the lock. Only a daemon may, which has a session of its own, and
// only after a command that has ended undisturbed. Otherwise it may be work that its parent was waiting for.
func (s *supervisor) spares(p process) bool {
	isDaemon := p.group != s.family.group && p.session != s.session
	undisturbed := !s.stopping && !s.signalled && s.events == nil && s.child.killedBy == 0
	return isDaemon && undisturbed
}

// finish reaps the command, and takes the terminal back.
func (s *supervisor) finish() (Result, error) {
	var refused error
	if s.opened != nil {
		refused = <-s.opened
	}
	s.stopKiller()
	state, err := s.child.reap()
	killed := err == nil && !state.Exited()
	had := s.hadTerminal || s.tty.foreground() == s.child.pid
	s.leaveTerminal(killed || s.reason != ByItself)
	return Result{
		State: state, Reason: s.reason, HadTerminal: had, Interrupted: s.interrupted, Reloaded: s.sighups.wereReloads(),
		CutShort: s.cutShort, Killed: s.describeKilled(), Stopped: s.shutdown.forced, Broadcast: s.broadcast,
	}, cmp.Or(refused, err)
}

// takeSignals handles some signals, and those that wait behind them. It reports whether one
// has continued the command. Like the kernel, it drops a SIGTSTP that waits before such a
// signal: the short stop could be heard late, and then stop the job again.
func (s *supervisor) takeSignals(signals ...os.Signal) (continued bool) {
	signals = slices.Concat(signals, waiting(s.Signals), waiting(s.Terms))
	for i, sig := range signals {
		if sig != unix.SIGTSTP || !slices.ContainsFunc(signals[i:], continues) {
			s.signal(sig)
		}
	}
	return slices.ContainsFunc(signals, continues)
}

// takeAllSignals is takeSignals, also for the signals that are still on their way.
func (s *supervisor) takeAllSignals() (continued bool) {
	if s.FlushSignals != nil {
		s.FlushSignals()
	}
	return s.takeSignals()
}

// waiting takes the signals that a channel has now.
func waiting(from <-chan os.Signal) (signals []os.Signal) {
	for range len(from) {
		signals = append(signals, <-from)
	}
	return signals
}

// continues reports whether a signal to the supervisor continues a stopped command.
func continues(sig os.Signal) bool {
	return sig == unix.SIGCONT || sig == unix.SIGTERM || sig == unix.SIGHUP
}

// signal does what a signal to the supervisor is for: most are for the command.
func (s *supervisor) signal(sig os.Signal) {
	number, ok := sig.(unix.Signal)
	if s.repeatsTimeout(number) {
		return
	}
	if asksToEnd(number) {
		s.askToEnd(number)
	}
	restIsAwaited := s.lingering() || s.shutdown.toldAt != 0 && !s.stopping
	switch {
	case !ok:
	case number == unix.SIGTSTP && restIsAwaited: // no event would tell of the stop, so nobody would continue them
	case number == unix.SIGTERM && s.ended && s.shutdown.toldAt == 0 && !s.stopping: // a later look sends it
	case number == unix.SIGTSTP:
		s.asked = true
		s.pass(number)
	case number == unix.SIGCONT:
		s.asked = false
		s.resume()
	case number == unix.SIGTERM || number == unix.SIGHUP:
		s.forward(number)
		s.pass(unix.SIGCONT) // a stopped command would keep the lock for ever
	default:
		s.interrupted = s.interrupted || number == unix.SIGINT && s.events == nil
		s.forward(number)
	}
}

// forward sends a signal to the command alone, as kill would without a supervisor. The whole group gets
// those of a terminal or of timeout, and those that come after the command's end.
func (s *supervisor) forward(sig unix.Signal) {
	ofTerminal := isKey(sig) || sig == unix.SIGWINCH || sig == unix.SIGHUP && s.hungUp()
	if ofTerminal || s.ended || s.timesOut(sig) {
		s.pass(sig)
	} else {
		_ = unix.Kill(s.child.pid, sig) // it is not reaped, so it is there
	}
}

// pass sends a signal to the command's group, and to the command if it has left that.
func (s *supervisor) pass(sig unix.Signal) {
	_ = unix.Kill(-s.family.group, sig) // ESRCH: it is empty
	if group, err := unix.Getpgid(s.child.pid); err == nil && group != s.family.group {
		_ = unix.Kill(s.child.pid, sig)
	}
}

// reapNewOrphans asks the kernel who has ended: a read of the table for each orphan is too slow.
// The kernel names only one child at a time. If that one must stay, the table shows the rest.
func (s *supervisor) reapNewOrphans() {
	if s.family.adopter == 0 {
		return
	}
	for range 1000 { // a family that keeps forking must not put off its signals
		var info unix.Siginfo
		err := unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		pid := int(changeOf(&info).pid)
		if err != nil || pid == 0 {
			return
		}
		if pid == s.child.pid || slices.Contains(s.family.others, pid) {
			break
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // the next round checks it
	}
	s.reapOrphans()
}

// reapOrphans takes note of the end of those who have fallen to us, and returns
// how many there were. A daemon that is spared may have new ones at every look, which do not count.
func (s *supervisor) reapOrphans() (members int) {
	if s.family.adopter == 0 {
		return 0
	}
	table, err := processes()
	if err != nil {
		return 1 // there may be one
	}
	known := map[int]bool{s.child.pid: true}
	for _, pid := range s.family.others {
		known[pid] = true
	}
	for _, p := range table {
		if p.parent != s.family.adopter || !p.ended() || known[p.pid] {
			continue
		}
		pid, err := unix.Wait4(p.pid, nil, unix.WNOHANG, nil)
		if reaped := err == nil && pid == p.pid; reaped && !s.family.ofOthers(p) && !s.spares(p) {
			members++
		}
	}
	return members
}
