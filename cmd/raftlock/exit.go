package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
)

// The exit codes. From 64 on they are those of sysexits.h and of shells, so that
// they stand apart from what a command run under a lock usually exits with.
const (
	exitDone          = 0
	exitFailed        = 1   // refused, or not found
	exitUsage         = 64  // EX_USAGE: the command line makes no sense
	exitNoCluster     = 69  // EX_UNAVAILABLE: no member answers, or none can serve
	exitOwnFault      = 70  // EX_SOFTWARE: lock could not watch over its command
	exitNotAcquired   = 75  // EX_TEMPFAIL: another has the lock
	exitLost          = 76  // the lock was lost, and the command ended for that
	exitNotExecutable = 126 // as shells say it
	exitNotFound      = 127 // as shells say it
	exitSignal        = 128 // and the signal's number
	exitInterrupted   = exitSignal + 2
)

// exit is an error that knows its exit code. Without an error it is silent: a
// command's own end.
type exit struct {
	code int
	err  error
}

func (e *exit) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exit) Unwrap() error { return e.err }

// isInterrupt reports whether SIGINT has made lock or once give up. A command's own 130 does not count.
func (e *exit) isInterrupt() bool { return e.code == exitInterrupted && e.err != nil }

// interruption is an end that a ^C belongs to. The program reports that end, and then dies of SIGINT.
type interruption struct{ error }

func (i interruption) Unwrap() error { return i.error }

// endsScript reports whether the program must die of SIGINT after err.
func endsScript(err error) bool {
	e, own := errors.AsType[*exit](err)
	return own && e.isInterrupt() || errors.As(err, new(interruption))
}

// misuse is the error of a command line that makes no sense.
func misuse(format string, args ...any) error {
	return &exit{exitUsage, fmt.Errorf(format, args...)}
}

// exactly has a command take these arguments, no fewer and no more.
func exactly(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		line := strings.Join(append([]string{cmd.CommandPath()}, names...), " ")
		switch {
		case len(args) < len(names):
			return fmt.Errorf("%s is missing: %s", names[len(args)], line)
		case len(args) > len(names):
			return fmt.Errorf("%q is too much: %s", args[len(names)], line)
		}
		return nil
	}
}

// report tells the user what went wrong, and returns the exit code. path is the
// command that he used, parsed says that its command line was understood.
func report(ctx context.Context, err error, path string, parsed bool, errOut io.Writer) int {
	e, own := errors.AsType[*exit](err)
	switch {
	case err == nil:
		return exitDone
	case own && e.err == nil:
		return e.code
	case own && e.code != exitUsage:
		printError(errOut, err)
		return e.code
	case errors.Is(err, errInterruptedChange):
		printError(errOut, err)
		return exitInterrupted
	case ctx.Err() != nil:
		fmt.Fprintln(errOut, "raftlock: interrupted")
		return exitInterrupted
	case own || !parsed:
		if strings.Contains(err.Error(), `unknown unit "d"`) { // package time exports no error for this
			err = fmt.Errorf("%w; write days as hours, such as 24h", err)
		}
		printError(errOut, err)
		fmt.Fprintf(errOut, "Try `%s --help`.\n", path)
		return exitUsage
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrLeaderUnavailable):
		printError(errOut, err)
		return exitNoCluster
	}
	printError(errOut, err)
	return exitFailed
}

// printError puts the program's name before an error. The library's errors have it already.
func printError(to io.Writer, err error) {
	fmt.Fprintf(to, "raftlock: %s\n", strings.TrimPrefix(err.Error(), "raftlock: "))
}
