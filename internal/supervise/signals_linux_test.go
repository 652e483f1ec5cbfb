package supervise

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Go handles a signal on any thread. The gate's exec ends that thread, and the signal would be lost.
func TestGateCatchesNoSignalOfTheCommand(t *testing.T) {
	c, err := startChild(Spec{Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.cmd.Process.Kill() // it is not reaped, so it is there
		for range c.events {
		}
		_, _ = c.reap() // the status is known
	}()
	eventually(t, "the gate has dropped its handlers", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid)) // the next look may succeed
		_, rest, _ := strings.Cut(string(status), "SigCgt:")
		var caught uint64
		_, _ = fmt.Sscanf(rest, "%x", &caught)
		const endings = 1<<(unix.SIGHUP-1) | 1<<(unix.SIGINT-1) | 1<<(unix.SIGTERM-1)
		return caught&(1<<(unix.SIGWINCH-1)) != 0 && caught&endings == 0 // Go catches SIGWINCH after those
	})
}
