package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// process is one line of the system's table.
type process struct {
	pid, parent, group, session int
	state                       byte // of its first thread
	threads                     int
	started                     int // in ticks since boot: tells apart two processes with one pid
	name                        string
	mark                        uint64 // see setMark
}

// ended reports whether it only waits for its parent to take note. A process
// whose first thread has ended, and others have not, looks like that and runs.
func (p process) ended() bool { return (p.state == 'Z' || p.state == 'X') && p.threads <= 1 }

// mayBeStopped is false if it surely is not stopped. Under a tracer, the state of a stop
// is t. If only the first thread has ended, the state says nothing about the others.
func (p process) mayBeStopped() bool {
	return p.state == 'T' || p.state == 't' || p.state == 'Z' && !p.ended()
}

// processes reads the table. It is not of one moment: what is born while it is
// read may be missing, so whoever must not miss any reads again.
func processes() (map[int]process, error) {
	// After unshare --pid, /proc has everybody under other numbers.
	if self, err := os.Readlink("/proc/self"); err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	} else if self != strconv.Itoa(os.Getpid()) {
		return nil, errors.New("list the processes: /proc belongs to another PID namespace; remount it, for example with unshare --mount-proc")
	}
	table := map[int]process{}
	for range 2 { // the second pass is short, and finds who was born during the first
		if err := addProcesses(table); err != nil {
			return nil, err
		}
	}
	return table, nil
}

// hidesProcesses reports whether /proc hides processes because of hidepid. Usually it then hides process 1.
// In a container, process 1 can be our own and stay visible, so the mount options are checked too.
func hidesProcesses() bool {
	if _, shown, _ := readProcess(os.ReadFile, 1); !shown { // after an error, it may hide some
		return true
	}
	mounts, err := insist(os.ReadFile, "/proc/self/mounts")
	for line := range bytes.Lines(mounts) {
		if bytes.Contains(line, []byte(" /proc proc ")) && bytes.Contains(line, []byte(",hidepid=")) { // the kernel omits hidepid=0
			return true
		}
	}
	return isShortage(err)
}

// addProcesses adds those that a table lacks.
func addProcesses(table map[int]process) error {
	entries, err := insist(os.ReadDir, "/proc")
	if err != nil {
		return fmt.Errorf("list the processes: %w", err)
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if _, has := table[pid]; err != nil || has {
			continue
		}
		if p, ok, err := readProcess(os.ReadFile, pid); err != nil {
			return fmt.Errorf("list the processes: %w", err)
		} else if ok {
			table[pid] = p
		}
	}
	return nil
}

// readProcess reads one line of the table. ok is false if the process is gone or hidden.
//
// A line without threads is that of a first thread that was removed during the read. The process
// may still run: at an exec, another thread takes its place. Only the next read shows that.
func readProcess(read func(string) ([]byte, error), pid int) (p process, ok bool, err error) {
	for range 10 {
		stat, err := insist(read, filepath.Join("/proc", strconv.Itoa(pid), "stat"))
		if isShortage(err) {
			return process{}, false, err
		} else if err != nil {
			break // what an earlier read has shown stands: the process has ended
		}
		if p, ok = parseStat(pid, stat); !ok || p.threads > 0 {
			break
		}
	}
	return p, ok, nil
}

// insist repeats a read during a shortage, for a few milliseconds. A table needs many reads,
// and one of them would nearly always fail.
func insist[T any](read func(string) (T, error), name string) (content T, err error) {
	for range 1000 {
		if content, err = read(name); !isShortage(err) {
			break
		}
	}
	return content, err
}

// isShortage reports whether a read has failed for lack of files or memory.
func isShortage(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}

// parseStat reads pid (name) state parent group session … threads … started … rsslim …; a
// name may have anything in it.
func parseStat(pid int, stat []byte) (p process, ok bool) {
	const threads, started, rsslim = 17, 19, 22 // counted from the state
	nameEnd := bytes.LastIndexByte(stat, ')')
	fields := bytes.Fields(stat[nameEnd+1:])
	if len(fields) <= started {
		return process{}, false
	}
	_, name, _ := bytes.Cut(stat[:max(nameEnd, 0)], []byte("("))
	p = process{pid: pid, state: fields[0][0], name: string(name)}
	for i, to := range map[int]*int{1: &p.parent, 2: &p.group, 3: &p.session, threads: &p.threads, started: &p.started} {
		n, err := strconv.ParseInt(string(fields[i]), 10, 64)
		if err != nil {
			return process{}, false
		}
		*to = int(n) // a start time may wrap around in 32 bits: it is only compared
	}
	if len(fields) > rsslim {
		p.mark, _ = strconv.ParseUint(string(fields[rsslim]), 10, 64) // 0 is no mark
	}
	return p, true
}

// family is who belongs to a command.
type family struct {
	group int    // the command's own, and its first process
	mark  uint64 // see setMark; 0 in the supervisor, which adopts all orphans
	// adopter is the process that the command's orphans fall to, the
	// supervisor; 0 when there is none. Of its children, others are none of
	// ours.
	adopter int
	others  []int
	// shared is the adopter's group if it had children before the command, and otherwise 0.
	// A script's background jobs stay in that group, so orphans in it are theirs.
	// A group of another PID namespace shows as 0, too. The command cannot join such a group.
	shared int
	// known has the start time of each member at the last look, by pid. A member
	// stays one when its parent dies and no adopter is left. Never nil.
	known map[int]int
	// jobs has the session of each group that had only members at the last look. Who is
	// born into such a group is a member, with or without a parent. It is nil in the
	// supervisor, which adopts all orphans.
	jobs map[int]int
}

// living lists who of the family runs, in no order, and notes all members in
// known. An adopter that is dead adopts nobody, and its number may be another's
// by now: only its child or itself can ask.
func (f family) living(table map[int]process) (list []process) {
	self := os.Getpid()
	children := map[int][]int{}
	var next []int
	adopts := f.adopter != 0 && (f.adopter == self || table[self].parent == f.adopter)
	for _, p := range table {
		children[p.parent] = append(children[p.parent], p.pid)
		adopted := adopts && p.parent == f.adopter && !slices.Contains(f.others, p.pid) && !f.ofOthers(p)
		inGroup, marked := p.group == f.group || p.pid == f.group, f.mark != 0 && p.mark == f.mark
		if inGroup || marked || adopted || f.knows(p) || f.inJob(p, table) {
			next = append(next, p.pid)
		}
	}
	clear(f.known)
	seen := map[int]bool{self: true, f.adopter: true}
	for len(next) > 0 {
		pid := next[len(next)-1]
		next = next[:len(next)-1]
		if seen[pid] {
			continue
		}
		seen[pid] = true
		f.known[pid] = table[pid].started
		if p := table[pid]; !p.ended() {
			list = append(list, p)
		}
		next = append(next, children[pid]...)
	}
	f.noteJobs(table)
	return list
}

// ofOthers reports whether an orphan is in the shared group, or in a group or session that one
// of the others has made. Their numbers are not reused: the adopter does not reap its earlier children.
func (f family) ofOthers(p process) bool {
	return p.group == f.shared || slices.Contains(f.others, p.group) || slices.Contains(f.others, p.session)
}

// inJob reports whether a process is in one of the jobs. The system reuses group numbers,
// so a group with another session or an unknown leader does not count.
func (f family) inJob(p process, table map[int]process) bool {
	session, ok := f.jobs[p.group]
	leader, led := table[p.group]
	return ok && session == p.session && (!led || f.knows(leader))
}

// noteJobs brings jobs up to date with known. It leaves out a daemon's group: a
// stranger's daemon with the same number would look the same.
func (f family) noteJobs(table map[int]process) {
	if f.jobs == nil {
		return
	}
	for pid := range f.known {
		if p := table[pid]; p.group > 1 && p.group != p.session {
			f.jobs[p.group] = p.session
		}
	}
	foreign := f.foreign(table)
	// The kernel says whether a group is empty: the table may lack a newborn.
	maps.DeleteFunc(f.jobs, func(group, _ int) bool { return foreign[group] || unix.Kill(-group, 0) != nil })
}

// foreign has the groups with a process that is no member.
func (f family) foreign(table map[int]process) map[int]bool {
	groups := map[int]bool{}
	for _, p := range table {
		if !f.knows(p) {
			groups[p.group] = true
		}
	}
	return groups
}

// knows reports whether a process was a member at the last look.
func (f family) knows(p process) bool {
	started, ok := f.known[p.pid]
	return ok && started == p.started
}

// terminate asks the family to end: SIGTERM, and SIGCONT so that who is stopped
// hears it. After killAt it continues nobody: another may have the lock by then.
// It does nothing after an earlier call.
func (f family) terminate(once termOnce, killAt Instant) {
	table, _ := processes() // see find
	targets := f.find(table)
	once.do(min(killAt.Sub(Now())/2, forgetAfter), func() {
		for _, target := range targets {
			_ = unix.Kill(target, unix.SIGTERM) // ESRCH: it has ended; EPERM: it has changed its user
			if Now() < killAt {
				_ = unix.Kill(target, unix.SIGCONT)
			}
		}
	})
}

// kill ends the family, which may take several calls: between the reading of the
// table and a signal, one outside the group can have got a child.
func (f family) kill() {
	_ = unix.Kill(-f.group, unix.SIGKILL) // at once: the table takes time to read
	table, _ := processes()               // see find
	for _, target := range f.find(table) {
		_ = unix.Kill(target, unix.SIGKILL) // see terminate
	}
}

// signalAt sends a signal to the group at an instant, also if the caller reads the table then.
// With thousands of processes, a read takes longer than Spec.Guard. A caller that is late
// already gets a moment to send SIGTERM first.
func (f family) signalAt(at Instant, sig unix.Signal) *time.Timer {
	return time.AfterFunc(max(at.Sub(Now()), pace), func() { _ = unix.Kill(-f.group, sig) }) // ESRCH: it is empty
}

// haltFrom is signalAt with SIGSTOP, but repeats the signal until cancel is called. A killed
// supervisor may finish its exit after the first SIGSTOP. The kernel then continues the orphaned group.
func (f family) haltFrom(at Instant) (cancel func()) {
	done := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(max(at.Sub(Now()), pace)):
			}
			if unix.Kill(-f.group, unix.SIGSTOP) != nil {
				return // the group is empty, and another process may get its id
			}
		}
	})
	return func() { close(done); sender.Wait() }
}

// freeze stops the group and notes the members. Without an adopter, call it before
// kill: members outside the group are found through their parents in it.
func (f family) freeze() {
	_ = unix.Kill(-f.group, unix.SIGSTOP) // ESRCH: it is empty
	defer f.haltFrom(Now())()
	f.left()
}

// find returns the targets, or only the group if the table could not be read. Read it before
// the first signal, which may end the parent through which a member is found.
func (f family) find(table map[int]process) []int {
	if table == nil {
		return []int{-f.group}
	}
	return f.targets(table)
}

// targets lists whom to signal, groups as negative numbers. It takes a whole group if a
// member has made it or only members are in it, because no fork escapes such a signal.
// Members that have ended count too: their children may be missing in the table.
func (f family) targets(table map[int]process) []int {
	f.living(table)
	foreign := f.foreign(table)
	targets := []int{-f.group}
	for group := range f.jobs {
		targets = append(targets, -group)
	}
	for pid := range f.known {
		p := table[pid]
		_, made := f.known[p.group]
		switch {
		case p.group > 1 && (made || p.group == f.group || !foreign[p.group]): // kill(-1) means everybody
			targets = append(targets, -p.group)
		case !p.ended():
			targets = append(targets, pid)
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// blindPatience is how long after SIGKILL a table that cannot be read is waited for.
const blindPatience = 500 * time.Millisecond

// staysBlind reports whether the table still cannot be read, long after SIGKILL was due.
// The group has got that signal, and nobody else can be found.
func staysBlind(killAt Instant) bool {
	if Now() < killAt.Add(blindPatience) {
		return false
	}
	_, err := processes()
	return err != nil
}

// left lists who still runs. When the table cannot be read, the group is taken to be
// there: see staysBlind.
func (f family) left() []process {
	table, err := processes()
	if err != nil {
		return []process{{pid: f.group, group: f.group}}
	}
	return f.living(table)
}

// isBlind reports whether a result of left only stands for the group.
func (f family) isBlind(left []process) bool {
	return len(left) == 1 && left[0] == process{pid: f.group, group: f.group}
}
