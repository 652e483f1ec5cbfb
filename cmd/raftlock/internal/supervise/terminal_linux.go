package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// terminalPace is how often a supervisor looks whether its command waits for the terminal.
const terminalPace = time.Second

// terminal is the one that controls this process's session. A nil terminal is
// one that is not there.
type terminal struct {
	fd  int
	own int           // this process's group
	was *unix.Termios // its settings when this group first had it; nil before that

	dead int // the foreground group, if it had ended at the last call of reclaim
}

func openTerminal() *terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		if _, err = unix.IoctlGetUint32(fd, unix.TIOCGPGRP); err != nil {
			_ = unix.Close(fd) // a sandbox has put another file there
		}
	}
	// A chroot may lack that file, and a terminal in exclusive mode cannot be opened again.
	session, _ := unix.Getsid(0) // it cannot fail for this process
	for standard := 0; err != nil && standard <= 2; standard++ {
		if of, e := unix.IoctlGetUint32(standard, unix.TIOCGSID); e == nil && int(of) == session {
			fd, err = unix.FcntlInt(uintptr(standard), unix.F_DUPFD_CLOEXEC, 0)
		}
	}
	if err != nil {
		return nil // the session has none
	}
	t := &terminal{fd: fd, own: unix.Getpgrp()}
	t.remember()
	return t
}

// InForeground reports whether this process's group has the terminal.
func InForeground() bool {
	t := openTerminal()
	defer t.close()
	return t != nil && t.foreground() == t.own
}

// StopsAtAWrite reports whether this process is in the background of a terminal with stty tostop.
func StopsAtAWrite() bool {
	t := openTerminal()
	defer t.close()
	if t == nil || t.foreground() == t.own {
		return false
	}
	settings, err := unix.IoctlGetTermios(t.fd, unix.TCGETS)
	return err == nil && settings.Lflag&unix.TOSTOP != 0
}

// remember notes the settings for restore. While this process is in the background,
// they are those of another program, such as the shell's line editor.
func (t *terminal) remember() {
	if t.was != nil || t.foreground() != t.own {
		return
	}
	if was, err := unix.IoctlGetTermios(t.fd, unix.TCGETS); err == nil { // otherwise nothing is restored
		t.was = was
	}
}

// ours reports whether this process is a job of its own on the terminal, with
// nothing beside it that would miss the terminal: not within a script, not in a
// pipeline.
func (t *terminal) ours(in, out *os.File) bool {
	return t != nil && t.own == os.Getpid() && isTerminal(in) && isTerminal(out)
}

// startedByShell reports whether this process leads a job of an interactive shell. Such a
// shell ignores SIGTTOU. Other parents make groups too, as an outer supervisor does.
func (t *terminal) startedByShell() bool {
	return t.own == os.Getpid() && Ignores(os.Getppid(), unix.SIGTTOU)
}

// Ignores reports whether a process ignores a signal below 32. It is false if nobody can tell.
// Unlike signal.Ignored, it also knows about inherited signals of job control.
func Ignores(pid int, sig unix.Signal) bool {
	const sigignore = 30                                      // counted from the state
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // it may have ended
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) <= sigignore {
		return false
	}
	mask, err := strconv.ParseUint(string(fields[sigignore]), 10, 64)
	return err == nil && signalSet(mask).has(sig)
}

func isTerminal(f *os.File) bool {
	if f == nil {
		return false
	}
	conn, err := f.SyscallConn() // Fd would make it block
	if err != nil {
		return false
	}
	is := false
	err = conn.Control(func(fd uintptr) {
		_, err := unix.IoctlGetTermios(int(fd), unix.TCGETS)
		is = err == nil
	})
	return err == nil && is
}

// foreground is the group that has the terminal; 0 when nobody can tell.
func (t *terminal) foreground() int {
	if t == nil {
		return 0
	}
	group, err := unix.IoctlGetUint32(t.fd, unix.TIOCGPGRP)
	if err != nil {
		return 0
	}
	return int(group)
}

// lent reports whether the foreground group descends from this process's job, as the
// command of another supervisor in the same script does. It may have ended just now.
func (t *terminal) lent(foreground int, table map[int]process) bool {
	job := t.job(table)
	if slices.Contains(job, foreground) {
		return false // an outer supervisor can hand it over
	}
	empty := true
	for _, p := range table { // its leader may have ended, as the first process of a pipeline does
		if p.group != foreground {
			continue
		}
		empty = false
		if descends(p, job, table) {
			return true
		}
	}
	return empty
}

// reclaim takes the terminal from a group that has ended, as that of bash -ic. It waits for the
// next call first: a shell or another supervisor may be about to take the terminal back.
func (t *terminal) reclaim() {
	switch foreground := t.foreground(); {
	case foreground == 0 || !groupHasEnded(foreground):
		t.dead = 0
	case foreground != t.dead:
		t.dead = foreground
	default:
		_ = t.give(t.own) // the next call tries again
	}
}

// groupHasEnded is false if nobody can tell, or if a supervisor has not reaped the group yet.
func groupHasEnded(group int) (ended bool) {
	if err := unix.Kill(-group, 0); err != nil {
		return errors.Is(err, unix.ESRCH)
	}
	table, _ := processes() // after an error it is empty, and the next look may succeed
	for _, p := range table {
		if p.group != group {
			continue
		}
		if ended = p.ended() && !runsThisProgram(p.parent); !ended {
			break
		}
	}
	return ended
}

// withoutShell reports whether this process's job is in the foreground, and no shell could continue it.
func (t *terminal) withoutShell(command int, table map[int]process) bool {
	job, foreground := t.job(table), t.foreground()
	return (foreground == command || slices.Contains(job, foreground)) && orphaned(job[len(job)-1], table)
}

// job lists this process's group, and those of the supervisors that it runs under.
func (t *terminal) job(table map[int]process) []int {
	groups := []int{t.own}
	for {
		leader, led := table[groups[len(groups)-1]]
		outer := table[leader.parent]
		if !led || outer.session != leader.session || slices.Contains(groups, outer.group) || !runsThisProgram(outer.pid) {
			return groups
		}
		groups = append(groups, outer.group)
	}
}

// runsThisProgram is false if nobody can tell.
func runsThisProgram(pid int) bool {
	ours, err := os.Stat(self)
	if err != nil {
		return false
	}
	theirs, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	return err == nil && os.SameFile(ours, theirs)
}

// descends reports whether an ancestor of a process is in one of some groups.
func descends(p process, groups []int, table map[int]process) (ok bool) {
	for range len(table) { // a reused pid can make a circle
		if p, ok = table[p.parent]; !ok || slices.Contains(groups, p.group) {
			return ok
		}
	}
	return false
}

// waitingForTerminal returns SIGTTIN or SIGTTOU if that has stopped a process of a group,
// and otherwise 0.
func waitingForTerminal(group int) unix.Signal {
	table, _ := processes() // after an error it is empty, and the next look may succeed
	for _, p := range table {
		if p.group != group || !p.mayBeStopped() {
			continue
		}
		if sig := stopSignal(p.pid); sig == unix.SIGTTIN || sig == unix.SIGTTOU {
			return sig
		}
		if sig := blockedAsking(p.pid); sig != 0 {
			return sig
		}
	}
	return 0
}

// stopSignal is the signal that has stopped a process, or 0 if nobody can tell.
// Linux shows it in the last field of stat since version 5.17.
func stopSignal(pid int) unix.Signal {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // it may have ended
	sig, _ := strconv.Atoi(string(bytes.TrimSpace(stat[bytes.LastIndexByte(stat, ' ')+1:])))
	return unix.Signal(sig)
}

// blockedAsking returns SIGTTIN or SIGTTOU if that is pending for a process, and otherwise 0.
// su blocks them, and answers the stop of its child with SIGSTOP. Its wait for the child
// also clears the signal in the child's stat. SIGCONT drops these pending signals.
func blockedAsking(pid int) unix.Signal { return firstPending(pid, unix.SIGTTIN, unix.SIGTTOU) }

// suspensionPending reports whether a process has got a SIGTSTP that it blocks, or that came while it was stopped.
func suspensionPending(pid int) bool { return firstPending(pid, unix.SIGTSTP) != 0 }

// firstPending returns the first of some signals that is pending for a process, and otherwise 0.
func firstPending(pid int, signals ...unix.Signal) unix.Signal {
	pending := pendingSignals(pid)
	for _, sig := range signals {
		if pending.has(sig) {
			return sig
		}
	}
	return 0
}

// give hands the terminal to a group. Who does that from the background is
// stopped by SIGTTOU, unless his thread blocks it.
func (t *terminal) give(group int) error {
	t.remember()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var ttou, before unix.Sigset_t
	const bits = 32 << (^uint(0) >> 63) // of a word
	ttou.Val[(int(unix.SIGTTOU)-1)/bits] = 1 << ((int(unix.SIGTTOU) - 1) % bits)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &ttou, &before); err != nil {
		return fmt.Errorf("block SIGTTOU: %w", err)
	}
	err := unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group)
	if e := unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil); err == nil {
		err = e
	}
	if err != nil {
		return fmt.Errorf("hand over the terminal: %w", err)
	}
	return nil
}

// restore takes back the terminal's settings, from a command that was killed in
// the middle of a screen.
func (t *terminal) restore() {
	if t.was != nil {
		_ = unix.IoctlSetTermios(t.fd, unix.TCSETS, t.was) // a courtesy
	}
}

func (t *terminal) close() {
	if t != nil {
		_ = unix.Close(t.fd) // nothing was written
	}
}

// orphaned reports whether nobody could continue a group of this session if it
// stopped: no parent of one of its members is in another group of the session.
func orphaned(group int, table map[int]process) bool {
	self := table[os.Getpid()]
	for _, p := range table {
		parent := table[p.parent]
		if p.group == group && parent.session == self.session && parent.group != group {
			return false
		}
	}
	return true
}
