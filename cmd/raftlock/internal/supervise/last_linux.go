package supervise

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// lastSignal has the kernel send one SIGTERM to the command when supervisor and watchdog are both dead.
// PR_SET_PDEATHSIG cannot do that. It fires for each thread of a dying supervisor, and also while
// the watchdog lives. Many commands give up their cleanup at a second SIGTERM.
//
// Both processes keep a socket open. Its unread message has the two ends of a pipe. When the socket
// is closed, the kernel closes one end after the other. The second end then signals its owner.
type lastSignal struct {
	held, sender *os.File // a pair of sockets
}

func (l *lastSignal) open() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("create a socket pair: %w", err)
	}
	l.held, l.sender = os.NewFile(uintptr(pair[0]), "held"), os.NewFile(uintptr(pair[1]), "sender")
	return nil
}

// aim says which process gets the signal. One that later has the same pid does not.
func (l *lastSignal) aim(pid int) error {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("create a pipe: %w", err)
	}
	defer func() { _, _ = unix.Close(pipe[0]), unix.Close(pipe[1]) }() // the message keeps them open
	if err := unix.Sendmsg(int(l.sender.Fd()), []byte{0}, unix.UnixRights(pipe[:]...), nil, 0); err != nil {
		return fmt.Errorf("send a pipe: %w", err)
	}
	for _, end := range pipe {
		_, owner := unix.FcntlInt(uintptr(end), unix.F_SETOWN, pid)
		_, signal := unix.FcntlInt(uintptr(end), unix.F_SETSIG, int(unix.SIGTERM))
		_, async := unix.FcntlInt(uintptr(end), unix.F_SETFL, unix.O_ASYNC)
		if err := errors.Join(owner, signal, async); err != nil {
			return fmt.Errorf("set the signal of a pipe: %w", err)
		}
	}
	return nil
}

func (l *lastSignal) close() { _, _ = l.held.Close(), l.sender.Close() } // they may be nil
