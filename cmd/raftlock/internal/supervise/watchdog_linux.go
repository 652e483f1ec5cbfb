package supervise

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// order is what a supervisor tells its watchdog, one to a line: everything at
// first, later a new End, Others, KillAt or Quit.
type order struct {
	Name         string        `json:",omitempty"`
	Grace, Guard time.Duration `json:",omitempty"`
	Group        int           `json:",omitempty"` // the command's
	Mark         uint64        `json:",omitempty"` // see setMark
	Adopter      int           `json:",omitempty"`
	Others       []int         `json:",omitempty"`
	Shared       int           `json:",omitempty"`
	End          Instant       `json:",omitempty"`
	KillAt       Instant       `json:",omitempty"` // the lock is lost; the supervisor sends SIGTERM
	Quit         bool          `json:",omitempty"`
}

// What a watchdog says, one word to a line.
const (
	saidArmed  = "armed"  // it knows what to end, and when
	saidDue    = "due"    // it is about to send SIGTERM
	saidEnding = "ending" // the family has got SIGTERM
)

// writeLimit is how long an order may take to be written. A watchdog that does
// not read is as good as dead, once the pipe is full.
const writeLimit = time.Second

// forgetAfter is how long the watchdog may remember a job's group that is empty. The
// system takes longer than that to come back to the same number.
const forgetAfter = time.Second

// termFile is the number under which a watchdog inherits its termOnce.
const termFile = 3

// deaf lists what must not end or stop a watchdog: it goes when its supervisor
// goes. Without SIGPIPE it outlives the reader of its messages.
func deaf() []os.Signal {
	return []os.Signal{
		unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGPIPE, unix.SIGALRM,
		unix.SIGUSR1, unix.SIGUSR2, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU,
	}
}

// watch is the watchdog itself.
func watch(in *os.File, out, log io.Writer) int {
	// Under its own name, so that who kills all processes of the supervisor's
	// name does not take the watchdog along; it works without, too.
	_ = os.WriteFile("/proc/self/comm", []byte("lock-watchdog"), 0)
	reserveThreads()
	t, err := newTimer()
	if err != nil {
		complain(log, err.Error())
		return 1
	}
	defer func() { _ = unix.Close(int(t)) }() // nothing was written
	w := &watcher{timer: t, orders: newInbox(in), term: termOnce{os.NewFile(termFile, "term")}, out: out, log: log}
	err = w.run()
	if w.told != nil {
		select {
		case <-w.told:
		case <-time.After(writeLimit):
		}
	}
	if err != nil {
		complain(log, "watchdog: "+err.Error())
		return 1
	}
	return 0
}

// reserveThreads starts all threads that the watchdog will need. The command may use up
// a limit on tasks, and a Go program crashes if it cannot start a thread.
func reserveThreads() {
	const threads = 8 // one runs Go code; each goroutine and the poller may be in a system call
	var locked, done sync.WaitGroup
	locked.Add(threads)
	for range threads {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread() // the runtime keeps idle threads
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}

// inbox has a watchdog's orders. No goroutine reads ahead: after a pause, it could hold a
// new end that the watchdog does not see. A nil inbox stays empty.
type inbox struct {
	file  *os.File
	lines *bufio.Reader
}

func newInbox(file *os.File) *inbox { return &inbox{file, bufio.NewReader(file)} }

// waiting reports whether read would return at once.
func (b *inbox) waiting() bool { return b.poll(-1, 0) }

// await is like waiting, but first waits for an order or the timer.
func (b *inbox) await(t timer) bool { return b.poll(t, -1) }

func (b *inbox) poll(t timer, milliseconds int) bool {
	files := []unix.PollFd{{Fd: -1, Events: unix.POLLIN}, {Fd: int32(t), Events: unix.POLLIN}} // poll skips -1
	if b != nil {
		if b.lines.Buffered() > 0 {
			return true
		}
		files[0].Fd = int32(b.file.Fd())
	}
	for {
		if _, err := unix.Poll(files, milliseconds); !errors.Is(err, unix.EINTR) {
			return files[0].Revents != 0
		}
	}
}

// read returns the next order. ok is false if the supervisor is gone, or says what is no order.
func (b *inbox) read() (o order, ok bool) {
	line, err := b.lines.ReadBytes('\n')
	ok = err == nil && json.Unmarshal(line, &o) == nil
	return o, ok
}

// watcher is the state of a watchdog.
type watcher struct {
	timer    timer
	orders   *inbox // nil when the supervisor is gone
	term     termOnce
	out, log io.Writer

	order
	known map[int]int // see family
	jobs  map[int]int // likewise

	// After a new end, the watchdog notes the members while the supervisor still adopts orphans.
	// A goroutine reads the table for that: orders and SIGKILL must not wait for a slow read.
	renewed bool                 // a new end has come since the last such read began
	reading chan map[int]process // gets the table, or nil after an error; nil if there is no such read

	armed  bool
	ending bool
	killAt Instant
	killed bool          // look has sent SIGKILL
	over   bool          // all that was to end has ended
	told   chan struct{} // closed when the user has been told why; nil before that is begun
}

// run returns when there is nothing to watch any more.
func (w *watcher) run() error {
	for {
		if err := w.timer.set(w.next()); err != nil {
			return err
		}
		if w.orders.await(w.timer) {
			switch o, ok := w.orders.read(); {
			case !ok && !w.armed, o.Quit:
				return nil
			case !ok:
				w.orders = nil
				w.begin("raftlock was killed, so the lock " + w.Name + " is no longer renewed; terminating the command")
			default:
				w.take(o)
			}
		}
		w.look()
		if w.over && w.orders == nil {
			return nil
		}
	}
}

// next is when there will be something to do.
func (w *watcher) next() Instant {
	switch {
	case !w.armed || w.over:
		return math.MaxInt64
	case !w.ending && w.reading != nil:
		return min(w.termAt(), Now().Add(pace))
	case !w.ending && len(w.jobs) > 0:
		return min(w.termAt(), Now().Add(forgetAfter))
	case !w.ending:
		return w.termAt()
	case !w.killed:
		return min(w.killAt, Now().Add(5*pace))
	}
	return Now().Add(pace)
}

func (w *watcher) termAt() Instant { return w.End.Add(-w.Guard - w.Grace) }

func (w *watcher) family() family {
	return family{w.Group, w.Mark, w.Adopter, w.Others, w.Shared, w.known, w.jobs}
}

// take follows an order. An end that comes when the command is being ended
// changes nothing.
func (w *watcher) take(o order) {
	if o.KillAt != 0 {
		if !w.ending {
			w.ending, w.killAt = true, min(o.KillAt, w.End.Add(-w.Guard))
		}
		return
	}
	if w.armed && o.Others != nil { // a read may have taken a new witness for an orphan
		w.Others = o.Others
		maps.DeleteFunc(w.known, func(pid, _ int) bool { return slices.Contains(o.Others, pid) })
		maps.DeleteFunc(w.jobs, func(group, _ int) bool { return slices.Contains(o.Others, group) })
		return
	}
	if w.armed {
		w.End, w.renewed = o.End, true
		w.startRead()
		return
	}
	w.order, w.armed = o, o.Group != 0
	w.known, w.jobs = map[int]int{}, map[int]int{}
	w.say(saidArmed)
}

// startRead begins one read for all new ends that have waited. When SIGTERM is due, look reads anyway.
func (w *watcher) startRead() {
	if !w.renewed || w.reading != nil || w.orders.waiting() || w.ending || Now() >= w.termAt() {
		return
	}
	reading := make(chan map[int]process, 1)
	w.renewed, w.reading = false, reading
	go func() {
		table, _ := processes() // the next read may succeed
		reading <- table
	}()
}

// finishRead waits for that read, if there is one, and notes the members. It must come before
// any other read: an older table would undo what a newer one has shown.
func (w *watcher) finishRead() {
	if w.reading == nil {
		return
	}
	if table := <-w.reading; table != nil {
		w.family().living(table)
	}
	w.reading = nil
}

// say tells the supervisor; whether it still listens is not for here.
func (w *watcher) say(word string) { _, _ = io.WriteString(w.out, word+"\n") }

// begin ends the command. After a loss it keeps killAt, and only sends a SIGTERM that is still missing.
func (w *watcher) begin(why string) {
	if w.told != nil || w.over {
		return
	}
	if !w.ending {
		w.ending, w.killAt = true, min(Now().Add(w.Grace), w.End.Add(-w.Guard))
	}
	w.say(saidDue) // this process may be stopped right after the signal
	defer w.haltOnTime()()
	w.finishRead()
	w.family().terminate(w.term, w.killAt)
	w.say(saidEnding)
	// Beside the work: a reader who has stopped reading must not stop it.
	w.told = make(chan struct{})
	go func() {
		defer close(w.told)
		complain(w.log, why)
	}()
}

// haltOnTime keeps the group from running beyond killAt while the table is read. Without a
// supervisor it only stops the group: see freeze.
func (w *watcher) haltOnTime() (cancel func()) {
	if w.orders == nil {
		return w.family().haltFrom(w.killAt)
	}
	killer := w.family().signalAt(w.killAt, unix.SIGKILL)
	return func() { killer.Stop() }
}

// look does what is due.
func (w *watcher) look() {
	if !w.armed || w.over {
		return
	}
	if len(w.reading) > 0 {
		w.finishRead()
	}
	w.startRead()
	w.forget()
	if !w.ending && Now() >= w.termAt() && !w.orders.waiting() { // a new end may have come during a pause
		w.begin("the lock " + w.Name + " was not renewed in time; terminating the command")
	}
	if !w.ending {
		return
	}
	if w.reading != nil { // it began before a loss
		cancel := w.haltOnTime()
		w.finishRead()
		cancel()
	}
	due := Now() >= w.killAt
	if due {
		if w.orders == nil {
			w.family().freeze()
		}
		w.family().kill()
		w.killed = true
	} else {
		defer w.haltOnTime()()
	}
	w.over = w.gone() || due && staysBlind(w.killAt) // it never gives up before its SIGKILL
}

// forget drops the groups that are empty: the system may give their numbers to strangers.
// The command's own number becomes free only after the supervisor has died.
func (w *watcher) forget() {
	free := func(target int) bool { return errors.Is(unix.Kill(target, 0), unix.ESRCH) }
	if free(w.Group) && free(-w.Group) {
		w.Group = math.MaxInt32 // above every real pid
	}
	maps.DeleteFunc(w.jobs, func(group, _ int) bool { return free(-group) })
}

// gone reports whether nobody is left. Who was born while the table was read may
// be missing in it, and nobody looks again. So SIGKILL has the last word: no fork
// of the group escapes that.
func (w *watcher) gone() bool {
	for range 2 { // those who only take their time have earned better
		if len(w.family().left()) > 0 {
			return false
		}
	}
	if !w.killed && hidesProcesses() && !errors.Is(unix.Kill(-w.Group, 0), unix.ESRCH) {
		return false // a hidden process of the group may be cleaning up
	}
	before := maps.Clone(w.known)
	w.family().kill()
	// A new member that has ended already may have left a child in a new group.
	return len(w.family().left()) == 0 && maps.Equal(before, w.known)
}
