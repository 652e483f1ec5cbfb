package supervise

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// gate is the supervisor's hand on a process that waits to become the command.
type gate struct {
	end    *os.File      // of a pair of sockets
	ready  chan struct{} // closed when signals act on it as on the command, or when it has ended
	unread bool          // it has ended before it read its word; set by open
}

// refusal is what a gate says when it cannot become the command.
type refusal struct {
	Errno unix.Errno
}

// newGate makes a command that starts as a gate. far is the gate's own end of
// the pair, to be closed when it is started.
//
// The end keeps its number in the child, unlike one of exec.Cmd.ExtraFiles,
// which would take the place of a file that the user has passed on to his
// command. The price is that it is inheritable from here to that close, so
// nothing else may be started meanwhile.
func newGate(path string, args []string) (cmd *exec.Cmd, g *gate, far *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("create a socket pair: %w", err)
	}
	near, far := os.NewFile(uintptr(pair[0]), "gate"), os.NewFile(uintptr(pair[1]), "gate")
	if _, err := unix.FcntlInt(uintptr(pair[1]), unix.F_SETFD, 0); err != nil {
		return nil, nil, nil, errors.Join(fmt.Errorf("pass on a socket: %w", err), near.Close(), far.Close())
	}
	cmd = exec.Command(self, append([]string{gateMode, strconv.Itoa(pair[1]), path}, args...)...)
	g = &gate{end: near, ready: make(chan struct{})}
	go func() {
		defer close(g.ready)
		_, _ = near.Read(make([]byte, 1)) // an error means that it has ended, which open sees too
	}()
	return cmd, g, far, nil
}

// self is the running program, also when its file was replaced or removed.
const self = "/proc/self/exe"

// open lets a ready process become the command, and returns why it could not, a
// unix.Errno. A gate that was killed before it could either is no error: that a
// process has ended, and why, is seen elsewhere.
func (g *gate) open() error {
	_, err := g.end.Write([]byte{'\n'})
	if g.unread = errors.Is(err, unix.EPIPE); g.unread {
		return nil
	} else if err != nil {
		return fmt.Errorf("write to the launcher process: %w", err)
	}
	said, err := io.ReadAll(g.end)
	g.unread = errors.Is(err, unix.ECONNRESET)
	if len(said) == 0 && (err == nil || g.unread) {
		return nil // its end was closed: by exec, or by a death before or after it has read
	}
	if err != nil {
		return fmt.Errorf("read from the launcher process: %w", err)
	}
	var r refusal
	if err := json.Unmarshal(said, &r); err != nil {
		return fmt.Errorf("read from the launcher process: %w", err)
	}
	return r.Errno
}

func (g *gate) close() { _ = g.end.Close() } // nothing is lost with it

// passGate is the gate itself: args are the number of its socket, a path, and
// the arguments of what is there.
func passGate(args []string, log io.Writer) int {
	fd := -1
	if len(args) >= 3 {
		if n, err := strconv.Atoi(args[0]); err == nil {
			fd = n
		}
	}
	if fd < 0 {
		complain(log, "this mode is for internal use only")
		return 1
	}
	return become(getReady(fd), args[1], args[2:], log)
}

// getReady prepares the gate for the command's signals, and tells the supervisor.
func getReady(fd int) (end *os.File) {
	dropHandlers()
	unix.CloseOnExec(fd)
	end = os.NewFile(uintptr(fd), "gate")
	_, _ = end.Write([]byte{'\n'}) // if the supervisor has gone, no word comes
	return end
}

// become waits for the supervisor's word, and executes the command.
func become(end *os.File, path string, args []string, log io.Writer) int {
	runtime.LockOSThread() // exec keeps the signal mask of its caller
	var word [1]byte
	if n, err := end.Read(word[:]); n == 0 || err != nil {
		return 1 // the supervisor has gone, or thought better of it
	}
	err := unix.PthreadSigmask(unix.SIG_UNBLOCK, jobStops(), nil) // see child.fork
	if err == nil {
		err = execute(path, args)
	}
	errno, ok := errors.AsType[unix.Errno](err)
	if !ok {
		errno = unix.EINVAL
	}
	if err := json.NewEncoder(end).Encode(refusal{errno}); err != nil {
		complain(log, err.Error())
	}
	return 1
}

// execute returns only after a failure. Like a shell, it runs a script without #! with /bin/sh.
func execute(path string, args []string) error {
	err := unix.Exec(path, args, os.Environ())
	if errors.Is(err, unix.ENOEXEC) && isText(path) {
		_ = unix.Exec("/bin/sh", append([]string{"sh", "--", path}, args[1:]...), os.Environ()) // the first error says more
	}
	return err
}

// isText reports whether the first line of a file has no NUL. A binary for another machine has one.
func isText(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // nothing was written
	head, err := io.ReadAll(io.LimitReader(file, 128))
	line, _, _ := bytes.Cut(head, []byte("\n"))
	return err == nil && !bytes.Contains(line, []byte{0})
}

// dropHandlers gives signals for the command their default action, as the exec will. Go would
// swallow them, or print its goroutines at SIGQUIT. Package os/signal cannot change that.
// The exec could also end a thread that has just begun to handle a signal.
func dropHandlers() {
	const setSize = 8 // of the kernel's set of signals; on MIPS it is larger, and nothing changes
	const ignored = 1 // SIG_IGN, as under nohup
	signals := []unix.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM}
	for sig := unix.Signal(35); sig <= 64; sig++ { // the real-time signals that Go catches
		signals = append(signals, sig)
	}
	for _, sig := range signals {
		var before, action [8]uintptr // struct sigaction begins with the handler; zeros are SIG_DFL
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), 0, uintptr(unsafe.Pointer(&before)), setSize, 0, 0)
		if before[0] != ignored {
			_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, setSize, 0, 0)
		}
	}
}
