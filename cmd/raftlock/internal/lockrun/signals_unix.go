//go:build unix

package lockrun

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
)

// endings are the signals that end the wait for a lock. Once there is a command
// they are passed on to it.
func endings() []os.Signal {
	return []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM}
}

// userSignals do not end the wait for a lock. But they end a command that has not started yet.
func userSignals() []os.Signal {
	signals := []os.Signal{unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM}
	// Linux's real-time signals; no other system runs a command. Go cannot catch 34, glibc's SIGRTMIN.
	for sig := unix.Signal(35); sig <= 64; sig++ {
		signals = append(signals, sig)
	}
	return signals
}

// passedOn are the signals besides endings that the supervisor of a command takes.
func passedOn() []os.Signal {
	signals := append(userSignals(), unix.SIGCONT)
	if supervise.Ignores(os.Getpid(), unix.SIGTSTP) { // as in bash's $(...), where nobody would continue a stopped process
		return signals
	}
	return append(signals, unix.SIGTSTP)
}

// letCommandAskForTerminal keeps a command from inheriting an ignored SIGTTIN, as in bash's
// $(...). The command starts in the background. It asks for the terminal by stopping at
// that signal. If it ignores the signal, its reads fail.
func letCommandAskForTerminal() {
	if supervise.Ignores(os.Getpid(), unix.SIGTTIN) && supervise.InForeground() {
		signal.Notify(make(chan os.Signal, 1), unix.SIGTTIN) // a child does not inherit a caught signal
	}
}

// ofChildren is the signal that a child has ended.
func ofChildren() []os.Signal { return []os.Signal{unix.SIGCHLD} }

// ofContinue is the signal that a stop of this process is over.
func ofContinue() []os.Signal { return []os.Signal{unix.SIGCONT} }

// ofWindow is the signal that the terminal has a new size.
func ofWindow() []os.Signal { return []os.Signal{unix.SIGWINCH} }

// flushSignals relies on signal.Stop, which returns only when no signal is on its way to a channel.
func flushSignals() {
	flush := make(chan os.Signal, 1)
	signal.Notify(flush, unix.SIGCONT) // it is taken already, so nothing else changes
	signal.Stop(flush)
}

// interruptJob sends SIGINT to this process's group.
func interruptJob() { _ = unix.Kill(0, unix.SIGINT) } // it cannot fail: this process is in the group
