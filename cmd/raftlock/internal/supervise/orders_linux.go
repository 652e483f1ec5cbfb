package supervise

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// watchdog is a watchdog as its supervisor sees it.
type watchdog struct {
	cmd    *exec.Cmd
	orders *os.File
	term   termOnce
	said   chan string // closed when the process has ended
}

// startWatchdog starts a watchdog, which keeps the files in hold open until it ends.
func startWatchdog(log *os.File, hold ...*os.File) (w *watchdog, err error) {
	term, err := newTermOnce()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			term.close()
		}
	}()
	theirIn, orders, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	said, theirOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create a pipe: %w", err), theirIn.Close(), orders.Close())
	}
	w = &watchdog{cmd: exec.Command(self, watchdogMode), orders: orders, term: term, said: make(chan string)}
	w.cmd.Stdin, w.cmd.Stdout, w.cmd.Stderr = theirIn, theirOut, log
	// For GOMAXPROCS, see reserveThreads. With GODEBUG, the runtime may write to an unread log, and hang.
	// With GOGC=off, the watchdog would grow without bound.
	w.cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GODEBUG=", "GOGC=", "GOMEMLIMIT=")
	w.cmd.Dir = "/"                                           // keeps no file system busy
	w.cmd.ExtraFiles = append([]*os.File{term.file}, hold...) // see termFile
	// The terminal's signals pass by. A stopped watchdog must wake up when the supervisor dies.
	w.cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGCONT}
	err = startAndContinue(w.cmd)
	_, _ = theirIn.Close(), theirOut.Close() // the child has its own
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start a watchdog: %w", err), orders.Close(), said.Close())
	}
	go w.listen(said)
	return w, nil
}

// listen passes on what the watchdog says until it has ended.
func (w *watchdog) listen(said *os.File) {
	for lines := bufio.NewScanner(said); lines.Scan(); {
		w.said <- lines.Text()
	}
	_, _ = said.Close(), w.cmd.Wait() // that it has ended is all there is to know
	close(w.said)
}

func (w *watchdog) tell(o order) error { return w.tellWithin(o, writeLimit) }

// tellWithin writes an order. It waits up to limit for room in the pipe.
func (w *watchdog) tellWithin(o order, limit time.Duration) error {
	line, err := json.Marshal(o)
	if err != nil {
		return fmt.Errorf("encode a message to the watchdog: %w", err)
	}
	if err := w.orders.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return fmt.Errorf("set the write deadline for the watchdog: %w", err)
	}
	line = append(line, '\n')
	// A pause of this process can use up the limit before Write has tried. So try once more.
	if n, err := w.orders.Write(line); err != nil && !writeAtOnce(w.orders, line[n:]) {
		return fmt.Errorf("write to the watchdog: %w", err)
	}
	return nil
}

// offer passes on a later end if the pipe has room for it now. It returns the end that counts.
func (w *watchdog) offer(old, end Instant) Instant {
	if end > old && w.tellWithin(order{End: end}, 0) == nil {
		return end
	}
	return old
}

// writeAtOnce reports whether a pipe has taken all of data. It does not wait, and ignores deadlines.
func writeAtOnce(pipe *os.File, data []byte) bool {
	conn, err := pipe.SyscallConn() // Fd would make it block
	if err != nil {
		return false
	}
	written := 0
	err = conn.Control(func(fd uintptr) { written, _ = unix.Write(int(fd), data) }) // -1 after an error
	return err == nil && written == len(data)
}

// dismiss ends the watchdog, and returns what it had said meanwhile. It must not
// be told to end the command any more, so what cannot be done with an order is
// done by force.
func (w *watchdog) dismiss() (last []string) {
	limit := time.NewTimer(writeLimit)
	defer limit.Stop()
	if w.tell(order{Quit: true}) != nil {
		_ = w.cmd.Process.Kill() // it may have ended
	}
	for {
		select {
		case word, ok := <-w.said:
			if !ok {
				w.close()
				return last
			}
			last = append(last, word)
		case <-limit.C:
			_ = w.cmd.Process.Kill()
		}
	}
}

// close lets go of a watchdog that has ended.
func (w *watchdog) close() {
	_ = w.orders.Close() // nobody reads it
	w.term.close()
}

// takeEnd takes a new end, if one is waiting.
func (s *supervisor) takeEnd() {
	select {
	case end := <-s.Ends:
		s.extend(end)
	default:
	}
}

// extend takes a new end, and passes it on to the watchdog.
func (s *supervisor) extend(end Instant) {
	if end <= s.end {
		return
	}
	s.end = end
	if s.said == nil {
		return
	}
	// A stopped watchdog may have a full pipe. The wait for room must not put off the end.
	err := s.dog.tellWithin(order{End: end}, min(writeLimit, s.termAt(s.end).Sub(Now())))
	if err != nil && Now() < s.termAt(s.end) { // otherwise the time is over, and look acts
		s.begin(Unwatched)
	}
}

// keepTime calls read, which reads /proc. That can be slow, or hang. Meanwhile, a goroutine takes
// new ends, and kills the group when the time is over. read must not give orders, or change the end.
func (s *supervisor) keepTime(read func()) {
	end, over, done := s.end, false, make(chan struct{})
	var keeper sync.WaitGroup
	keeper.Go(func() {
		for !over {
			select {
			case <-done:
				return
			case later := <-s.Ends:
				end = s.dog.offer(end, later)
			case <-time.After(max(s.killBy(end).Sub(Now()), pace)): // see signalAt
				over = len(s.Ends) == 0 // after a pause, a new end may wait
			}
		}
		_ = unix.Kill(-s.family.group, unix.SIGKILL) // ESRCH: it is empty
	})
	read()
	close(done)
	keeper.Wait()
	s.end, s.due = end, s.due || over
}

// heard takes what the watchdog says.
func (s *supervisor) heard(word string, alive bool) {
	switch {
	case !alive:
		s.forgetWatchdog()
		s.begin(Unwatched)
	case word == saidDue:
		s.due = true
	case word == saidEnding:
		s.stop(OutOfTime)
	}
}

// dismissWatchdog ends the watchdog. It reports whether the watchdog may have sent
// SIGTERM to the command.
func (s *supervisor) dismissWatchdog() (ending bool) {
	if s.said == nil {
		s.dog.close()
		return s.due
	}
	defer s.forgetWatchdog()
	return slices.Contains(s.dog.dismiss(), saidDue) || s.due
}

// forgetWatchdog notes that the watchdog is reaped. A process of the command may get its number now.
func (s *supervisor) forgetWatchdog() {
	s.said = nil
	s.family.others = slices.DeleteFunc(s.family.others, func(pid int) bool { return pid == s.dog.cmd.Process.Pid })
}
