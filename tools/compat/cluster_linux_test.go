package compat

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// cluster is three processes of raftlock serve on the stored data of format 4.
type cluster struct {
	dir     string
	env     []string
	members []*exec.Cmd
}

func startCluster(t *testing.T, program string) *cluster {
	c := &cluster{dir: unpack(t, "testdata/format4.zip")}
	peers := fmt.Sprintf("n1=%s,n2=%s,n3=%s", reservePort(t), reservePort(t), reservePort(t))
	var endpoints []string
	var outputs []*bufio.Scanner
	for _, name := range []string{"n1", "n2", "n3"} {
		endpoint := reservePort(t)
		// The long election timeout keeps the leader on a busy machine.
		cmd := exec.CommandContext(t.Context(), program, "serve", "--name", name, "--data-dir", name,
			"--initial-cluster", peers, "--listen-client", endpoint, "--election-ticks", "40", "--log-level", "error")
		cmd.Dir, cmd.Env, cmd.Stderr = c.dir, []string{}, t.Output()
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		out, err := cmd.StdoutPipe()
		check(t, err)
		check(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
		c.members, endpoints, outputs = append(c.members, cmd), append(endpoints, endpoint), append(outputs, bufio.NewScanner(out))
	}
	for _, out := range outputs {
		if !out.Scan() || !strings.HasPrefix(out.Text(), "ready ") {
			t.Fatalf("serve printed %q, want its ready line", out.Text())
		}
	}
	c.env = []string{
		"PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH"),
		"RAFTLOCK_ENDPOINTS=" + strings.Join(endpoints, ","),
	}
	return c
}

// reservePort binds a loopback port without listening, so the system gives it to nobody else.
// A member can still listen there, because both sockets have SO_REUSEADDR.
func reservePort(t *testing.T) string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { check(t, syscall.Close(fd)) })
	check(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	check(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	addr, err := syscall.Getsockname(fd)
	check(t, err)
	return fmt.Sprint("127.0.0.1:", addr.(*syscall.SockaddrInet4).Port)
}

// shrink kills the last members, until n run.
func (c *cluster) shrink(t *testing.T, n int) {
	for _, m := range c.members[n:] {
		check(t, m.Process.Kill())
		_ = m.Wait() // it reports the kill
	}
	c.members = c.members[:n]
}

// command prepares a shell line that finds raftlock and this cluster in its environment.
func (c *cluster) command(t *testing.T, line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = c.dir, c.env, t.Output(), 5*time.Second
	return cmd
}
