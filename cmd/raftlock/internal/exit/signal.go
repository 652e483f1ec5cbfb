package exit

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// deathPatience is how long this process waits to die of its own signal.
const deathPatience = 10 * time.Second

// DieOf ends this process by a signal, so that a shell ends the script that it is in,
// as it would without us. After an exit with 130, bash would go on.
func DieOf(sig syscall.Signal) {
	if os.Getpid() == 1 {
		return // a container's first process cannot die of its own signal, and Go would exit with 2
	}
	signal.Reset(sig)
	// If the signal does not end this process, there is the exit code.
	if raise(sig) == nil && !signal.Ignored(sig) {
		<-time.After(deathPatience) // another thread may handle it, and the exit must not come first
	}
}

// SignalNumber is the number of a signal, or 0 if it has none.
func SignalNumber(sig os.Signal) int {
	if n, ok := sig.(syscall.Signal); ok {
		return int(n)
	}
	return 0
}

// SignalOf is the signal that has ended main's context. Only the text of the cause names it.
func SignalOf(ctx context.Context) os.Signal {
	if strings.Contains(context.Cause(ctx).Error(), syscall.SIGTERM.String()) {
		return syscall.SIGTERM
	}
	return os.Interrupt
}

// Heeded are those of some signals that this process was not started to ignore,
// as nohup and shells do it with SIGHUP and SIGINT: to ask for one would make it
// count again, also for what the process runs. SIGTERM always counts, so that
// something is left: no signals would mean all.
func Heeded(signals ...os.Signal) []os.Signal {
	return slices.DeleteFunc(signals, signal.Ignored)
}
