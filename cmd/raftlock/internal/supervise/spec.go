package supervise

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// ErrUnsupported is returned by Run where there is no watchdog: everywhere but
// on Linux. Supported says so beforehand.
var ErrUnsupported = errors.New("running a command under a lock needs Linux")

// ErrLate is returned by Run when the first end is so near that the command
// would have to be ended before it has begun, or when the lock is lost by then.
// Nothing was run.
var ErrLate = errors.New("too little of the TTL remains")

// Instant is a point in time on a clock that all processes of this machine share
// and that goes on while the machine is suspended, in nanoseconds.
type Instant int64

// Add is the instant some time later.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub is the time that passes from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Spec says what to run, and how long it may.
type Spec struct {
	// Path is the program, a path that needs no search; Args are its arguments,
	// the first being its own name.
	Path string
	Args []string
	// Env is its environment.
	Env []string
	// Stdin, Stdout and Stderr become the command's own; messages of the
	// watchdog go to Stderr.
	Stdin, Stdout, Stderr *os.File

	// Name is what the watchdog calls the lock when it ends the command.
	Name string
	// End is when the command must have ended, Ends brings later ones. The
	// owner of Ends does not close it before Run has returned, and must not
	// wait for it to be read after that.
	End  Instant
	Ends <-chan Instant
	// Lost, when closed, says that there is no lock any more: the command is
	// ended.
	Lost <-chan struct{}
	// Stop, when closed, has the effect of a SIGTERM in Terms. But the command itself is then
	// ended like the processes that it leaves: after Grace unless Patient is set, and at a second signal.
	// Until then, the signals that ask to end are the caller's own, and are not passed on. They
	// only decide who gets that SIGTERM: nobody, if all processes have got one.
	Stop <-chan struct{}

	// Grace is the time between SIGTERM and SIGKILL, Guard what lies between
	// SIGKILL and the end. Neither is negative.
	Grace, Guard time.Duration
	// Patient lets the processes that outlive a command which was asked to stop take as long as
	// the lock lasts. Otherwise they have Grace.
	Patient bool
	// Linger is how long the processes that the command leaves running may take
	// to finish, if it exits normally. They are supervised like the command.
	Linger time.Duration
	// Limit, unless zero, is about when Lost will be closed at the latest. Linger is
	// shortened, so that those processes can be terminated before.
	Limit Instant

	// Signals are passed on to those who would have got them without a supervisor.
	// SIGTSTP and SIGCONT are what the supervisor's own work needs.
	Signals <-chan os.Signal
	// Terms gets SIGTERM, so that it finds room when Signals is full. It is passed on
	// after the signals that wait there.
	Terms <-chan os.Signal
	// FlushSignals returns when no signal is on its way to these two. It may be nil.
	FlushSignals func()
	// Children gets SIGCHLD. It is apart because there may be so many of these
	// that they would leave no room for other signals.
	Children <-chan os.Signal
	// Resizes gets SIGWINCH, which is passed on. It is apart for the same reason.
	Resizes <-chan os.Signal

	// Adopt makes this process the one that orphans among its descendants
	// fall to (PR_SET_CHILD_SUBREAPER), and counts them to the command. It is
	// for a program that does nothing else; children that it has already are
	// left alone. If it has any, so are orphans in its own process group, and in
	// the groups and sessions that those children lead.
	Adopt bool

	// PauseGC turns the garbage collector off while processes are started. It may be nil.
	// A collection waits for a fork that was stopped, and then nobody can continue that.
	// For the same reason, GOMAXPROCS must be at least 2 when it returns.
	PauseGC func() (resume func())

	// Notice, if not nil, is told in one sentence what the user should know:
	// that the command is stopped, say. It must return soon, also if nobody reads.
	Notice func(sentence string)
	// Waiting, if not nil, is told once which processes Patient waits for. It must return soon, too.
	Waiting func(processes string)
}

// Reason is why a command was ended, if it was.
type Reason int

const (
	// ByItself: the command ended without our doing.
	ByItself Reason = iota
	// OutOfTime: the end was not moved in time.
	OutOfTime
	// LockLost: Spec.Lost was closed.
	LockLost
	// Unwatched: the watchdog had died, or was stopped for too long.
	Unwatched
)

// Result is how a command ended.
type Result struct {
	// State is what the system says of it.
	State *os.ProcessState
	// Reason says whether it had been told to end.
	Reason Reason
	// HadTerminal says that it ended in the foreground. Only it has heard a ^C, then.
	HadTerminal bool
	// Interrupted says that a SIGINT has come before its start or after its end. It could not catch that.
	Interrupted bool
	// CutShort names the processes that the command left running at a normal exit, and that
	// were terminated before they finished. It is empty if there were none.
	CutShort string
	// Killed names the processes that have got SIGKILL, as far as they were seen shortly before.
	Killed string
	// Stopped says that Spec.Stop was closed before all processes had ended.
	Stopped bool
	// Reloaded says that SIGHUP has come, and each was a reload: the command has outlived it by 5 s, and
	// it has not reached the command's children, as a hangup does.
	Reloaded bool
	// Broadcast says that a signal which asks to end was sent to all processes, as systemd
	// does by default. So the command has got it, too.
	Broadcast bool
}

// Mode is one of the hidden modes of a program that calls Run.
type Mode struct {
	// Ignore are the signals that the process must ignore before anything else.
	Ignore []os.Signal
	// Run is the mode, given the standard streams; it returns an exit code.
	Run func(in, out, log *os.File) int
}

// The first argument of the hidden modes.
const (
	watchdogMode = "supervise:watchdog"
	witnessMode  = "supervise:witness"
	gateMode     = "supervise:gate"
)

// Hidden tells from a program's arguments, its own name included, whether it was
// started as a watchdog, a gate or a witness. If so it must do that and nothing else.
func Hidden(args []string) (mode Mode, ok bool) {
	if len(args) < 2 {
		return Mode{}, false
	}
	switch args[1] {
	case watchdogMode:
		return Mode{Ignore: deaf(), Run: func(in, out, log *os.File) int { return watch(in, out, log) }}, true
	case witnessMode: // SIGQUIT would leave a core file
		return Mode{Ignore: []os.Signal{syscall.SIGQUIT}, Run: func(in, _, _ *os.File) int { return standBy(in) }}, true
	case gateMode:
		return Mode{Run: func(_, _, log *os.File) int { return passGate(args[2:], log) }}, true
	}
	return Mode{}, false
}

// complain writes a line for the user; where nobody reads it, nothing helps.
func complain(log io.Writer, line string) { _, _ = io.WriteString(log, "raftlock: "+line+"\n") }
