package exit

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/errtext"
)

// The exit codes. From 64 on they are those of sysexits.h and of shells, so that
// they stand apart from what a command run under a lock usually exits with.
const (
	Done          = 0
	Failed        = 1   // refused, or not found
	Usage         = 64  // EX_USAGE: the command line makes no sense
	NoCluster     = 69  // EX_UNAVAILABLE: no member answers, or none can serve
	OwnFault      = 70  // EX_SOFTWARE: lock could not watch over its command
	NotAcquired   = 75  // EX_TEMPFAIL: another has the lock
	Lost          = 76  // the lock was lost, and the command ended for that
	NotExecutable = 126 // as shells say it
	NotFound      = 127 // as shells say it
	Signal        = 128 // and the signal's number
	Interrupted   = Signal + 2
)

// Error is an error that knows its exit code. Without an error it is silent: a
// command's own end.
type Error struct {
	Code int
	err  error
}

// New gives err an exit code.
func New(code int, err error) error { return &Error{code, err} }

func (e *Error) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.err.Error()
}

func (e *Error) Unwrap() error { return e.err }

// isInterrupt reports whether SIGINT has made lock or once give up. A command's own 130 does not count.
func (e *Error) isInterrupt() bool { return e.Code == Interrupted && e.err != nil }

// interruption is an end that a ^C belongs to. The program reports that end, and then dies of SIGINT.
type interruption struct{ error }

// WithSIGINT marks err as an end that a ^C belongs to.
func WithSIGINT(err error) error { return interruption{err} }

func (i interruption) Unwrap() error { return i.error }

// EndsScript reports whether the program must die of SIGINT after err.
func EndsScript(err error) bool {
	e, own := errors.AsType[*Error](err)
	return own && e.isInterrupt() || errors.As(err, new(interruption))
}

// Misuse is the error of a command line that makes no sense.
func Misuse(format string, args ...any) error {
	return &Error{Usage, fmt.Errorf(format, args...)}
}

// Report tells the user what went wrong, and returns the exit code. path is the
// command that he used, parsed says that its command line was understood.
func Report(ctx context.Context, err error, path string, parsed bool, errOut io.Writer) int {
	e, own := errors.AsType[*Error](err)
	switch {
	case err == nil:
		return Done
	case own && e.err == nil:
		return e.Code
	case own && e.Code != Usage:
		PrintError(errOut, err)
		return e.Code
	case errors.Is(err, ErrInterruptedChange):
		PrintError(errOut, err)
		return Interrupted
	case ctx.Err() != nil:
		fmt.Fprintln(errOut, "raftlock: interrupted")
		return Interrupted
	case own || !parsed:
		PrintError(errOut, err)
		fmt.Fprintf(errOut, "Try `%s --help`.\n", path)
		return Usage
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrLeaderUnavailable):
		PrintError(errOut, err)
		return NoCluster
	}
	PrintError(errOut, err)
	return Failed
}

// PrintError puts the program's name before an error. The library's errors have it already.
func PrintError(to io.Writer, err error) {
	fmt.Fprintf(to, "raftlock: %s\n", errtext.Bare(err))
}

// Silent ends the program with code n and no message. It returns nil for 0.
func Silent(n int) error {
	if n == Done {
		return nil
	}
	return &Error{Code: n}
}

// ErrInterruptedChange ends a command whose change was under way when a signal came.
var ErrInterruptedChange = errors.New("interrupted")
