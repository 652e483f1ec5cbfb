package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestServeNotifiesSystemdWhenItServes(t *testing.T) {
	t.Parallel()
	socket := "@" + client.NewClientID("raftlock-test")
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	p := newProgram(t, "", []string{"serve", "--name", "n1", "--data-dir", t.TempDir(), "--standalone", "--listen-client", "127.0.0.1:0"})
	p.Env = append(p.Env, "NOTIFY_SOCKET="+socket)
	p.start()
	said := make([]byte, 100)
	_ = systemd.SetDeadline(time.Now().Add(patience))
	if n, _, err := systemd.ReadFrom(said); err != nil || string(said[:n]) != "READY=1" {
		t.Errorf("systemd hears %q, %v", said[:n], err)
	}
}

func TestServeWarnsOfAnUnusableNotifySocket(t *testing.T) {
	t.Parallel()
	addr, log := testport.Reserve(t), &lines{}
	p := newProgram(t, "", []string{"serve", "--name", "n1", "--data-dir", t.TempDir(), "--standalone", "--listen-client", addr})
	p.Stderr, p.Env = log, append(p.Env, "NOTIFY_SOCKET="+t.TempDir()+"/missing")
	p.start()
	eventually(t, "the warning", func() bool { return strings.Contains(log.String(), `WARN msg="cannot report readiness`) })
	wantRun(t, 0, "no locks", "ls", "--endpoints", addr, "--timeout=1m")
}

func TestServeNamesItsProcessInEachRecord(t *testing.T) {
	t.Parallel()
	file, _ := newSecretFile(t)
	addr, log := testport.Reserve(t), &lines{}
	p := newProgram(t, "", []string{"serve", "--name", "n1", "--data-dir", t.TempDir(), "--join", addr, "--secret-file", file, "--listen-health=127.0.0.1:0", "--log-level=debug"})
	p.Stderr, p.Env = log, append(p.Env, "RAFTLOCK_JION=typo")
	p.start()
	wantRun(t, 0, "", "init", "--expect=1", "--pause=0s", "--timeout=2m", "--endpoints", addr, "--secret-file", file)
	eventually(t, "a record of the command", func() bool { return strings.Contains(log.String(), "listening for HTTP") })
	for line := range strings.Lines(log.String()) {
		isRecord := strings.HasPrefix(line, "time=") && strings.HasSuffix(line, "\n") && !strings.Contains(line, " log=audit")
		if isRecord && (strings.Count(line, " process=") != 1 || !strings.Contains(line, " process=n1")) {
			t.Errorf("want process=n1 once in %s", line)
		}
	}
}

// A variable that no flag reads would be ignored in silence.
func TestDeploymentsSetVariablesThatExist(t *testing.T) {
	var help strings.Builder
	for _, cmd := range []*cobra.Command{serveCommand(), statusCommand()} {
		help.WriteString(cmd.Flags().FlagUsages())
	}
	for _, file := range []string{
		"contrib/kubernetes.yaml", "examples/service/kubernetes.yaml", "contrib/raftlock.service", "contrib/Dockerfile",
		"docs/guides/deployment.md", "docs/guides/scale.md", "docs/reference/instances.md",
		"docs/guides/other-setups.md", "contrib/README.md",
	} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`RAFTLOCK_[A-Z_]+`).FindAllString(string(text), -1) {
			if name != connect.SecretVariable && !strings.Contains(help.String(), "[$"+name+"]") { // a flag would show the secret in ps
				t.Errorf("%s sets %s, which no flag reads", file, name)
			}
		}
	}
}

// Clients that connect and say nothing cannot use up the files that a member may
// open: it needs some for its log and for the other members.
func TestServeKeepsFilesForItself(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1)
	c.start("n1")
	c.ready("n1")
	locks := c.dial()
	take := func(lock string) {
		t.Helper()
		if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "c", TTL: time.Hour}); err != nil {
			t.Errorf("acquire %s: %v", lock, err)
		}
	}
	take("before")
	limitFiles(t, c, 64)

	const idle = 100
	ended := make(chan struct{}, idle)
	for range idle {
		conn, err := net.Dial("tcp", c.clients["n1"])
		noError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		go func() {
			for b := make([]byte, 1024); ; { // the server's first frame may come
				if _, err := conn.Read(b); err != nil {
					ended <- struct{}{}
					return
				}
			}
		}()
	}
	open := func() int {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.runs["n1"].Process.Pid))
		noError(t, err)
		return len(files)
	}
	eventually(t, "the member has taken or refused all", func() bool { return len(ended) >= idle-32 || open() >= 64 })
	if n := open(); n > 40 {
		t.Errorf("%d of 64 files are open", n)
	}
	take("after")
	c.stop("n1")
	if said := c.runs["n1"].err.String(); !strings.Contains(said, "rejected a client connection") {
		t.Errorf("the log does not say that connections are refused:\n%s", said)
	}
}

// With TLS, connections that say nothing do not keep a new client out. That holds for a
// flood at the health port, too: it takes the same files.
func TestServeMakesRoomForNewClients(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	files := certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	for _, port := range []string{"client", "health"} {
		health := testport.Reserve(t)
		c := newCrew(t, 1, "--client-cert", files.Cert, "--client-key", files.Key, "--client-ca", files.CA, "--listen-health", health)
		c.start("n1")
		c.ready("n1")
		limitFiles(t, c, 256)
		flood := make([]net.Conn, 200)
		for i := range flood {
			var err error
			if flood[i], err = net.Dial("tcp", map[string]string{"client": c.clients["n1"], "health": health}[port]); err != nil {
				t.Fatal(err)
			}
		}
		_, _ = flood[50].Read(make([]byte, 1)) // until the member has run short of files
		locks, err := client.Dial(client.Config{Endpoints: []string{c.clients["n1"]}, TLSFiles: client.TLSFiles(files), DialTimeout: patience})
		noError(t, err)
		if _, err := locks.GetLocks(t.Context(), &client.GetLocksRequest{}); err != nil {
			t.Errorf("during a flood at the %s port: %v", port, err)
		}
		_ = locks.Close()
		for _, conn := range flood {
			_ = conn.Close()
		}
		c.stop("n1")
		if said := c.runs["n1"].err.String(); strings.Contains(said, "almost out of file descriptors") {
			t.Errorf("a flood at the %s port has used up the files:\n%s", port, said)
		}
	}
}

// The client port cannot close the connections of the health port, so those get only a part of
// the files. That holds for strangers with many addresses, too.
func TestStrangersAtTheHealthPortLeaveFilesForClients(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	health := testport.Reserve(t)
	c := newCrew(t, 1, "--listen-health", health)
	c.start("n1")
	c.ready("n1")
	limitFiles(t, c, 256)
	answers := func(host byte, addr, request string) bool {
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}).Dial("tcp", addr)
		noError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, _ = conn.Write([]byte(request)) // the read gets the error, too
		_, err = conn.Read(make([]byte, 1))
		return err == nil
	}
	const probe = "GET / HTTP/1.1\r\nHost: n1\r\n\r\n"
	for i := range byte(150) {
		answers(2+i%10, health, probe)
	}
	for i := range 64 {
		if !answers(1, c.clients["n1"], "") {
			t.Fatalf("there is room for only %d clients", i)
		}
	}
	if !answers(1, health, probe) {
		t.Error("there is no room for a probe")
	}
}

// Strangers at the peer port cannot take the file that the log needs next.
func TestServeKeepsFilesFromStrangersAtThePeerPort(t *testing.T) {
	t.Parallel()
	floodPeerPort(t, newCrew(t, 1), 64)
}

// Neither can they if the host of the member has most files open itself.
func TestStrangersAtThePeerPortLeaveABusyHostItsLastFiles(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for name, host := range map[string]struct {
		limit uint64
		open  []*os.File
	}{
		"most":             {256, openFiles(t, 190)},
		"nearly all":       {1024, openFiles(t, 950)},
		"the high numbers": {256, slices.Concat(openFiles(t, 160), make([]*os.File, 61), openFiles(t, 32))},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCrew(t, 1)
			c.inherited = host.open
			floodPeerPort(t, c, host.limit)
		})
	}
}

// limitFiles lets the member open only so many files.
func limitFiles(t *testing.T, c *crew, n uint64) {
	t.Helper()
	noError(t, unix.Prlimit(c.runs["n1"].Process.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: n}, nil))
}

// openFiles returns files for a member to inherit.
func openFiles(t *testing.T, n int) []*os.File {
	t.Helper()
	file, err := os.Open(os.DevNull)
	noError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return slices.Repeat([]*os.File{file}, n)
}

// floodPeerPort starts a member that may open so many files, and checks that a flood leaves it some.
func floodPeerPort(t *testing.T, c *crew, files uint64) {
	t.Helper()
	startFlooded(t, c, files)
	c.stop("n1")
	if said := c.runs["n1"].err.String(); strings.Contains(said, "too many open files") {
		t.Errorf("strangers have used up the files:\n%s", said)
	}
}

// Strangers at the peer port get the lowest file numbers, which are those that clients may have.
func TestStrangersAtThePeerPortDoNotKeepClientsOut(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1)
	c.inherited = openFiles(t, 70)
	startFlooded(t, c, 256)
	for i := range 8 {
		conn, err := net.Dial("tcp", c.clients["n1"])
		noError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		if _, err := conn.Read(make([]byte, 1)); err != nil { // the server's first frame
			t.Errorf("client %d: %v", i, err)
		}
	}
}

// startFlooded starts a member that may open so many files, and floods its peer port.
func startFlooded(t *testing.T, c *crew, files uint64) {
	t.Helper()
	c.start("n1")
	c.ready("n1")
	limitFiles(t, c, files)
	flood := make([]net.Conn, 100)
	for i := range flood {
		var err error
		if flood[i], err = net.Dial("tcp", c.peers["n1"]); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = flood[i].Close() })
	}
	_, _ = flood[len(flood)-1].Read(make([]byte, 1)) // until the member has accepted all
}

// fullPipe is a pipe that nobody reads. The next write to it blocks.
func fullPipe(t *testing.T) *os.File {
	t.Helper()
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	unread, pipe := os.NewFile(uintptr(fds[0]), "unread"), os.NewFile(uintptr(fds[1]), "full")
	t.Cleanup(func() { _, _ = unread.Close(), pipe.Close() })
	size, err := unix.FcntlInt(pipe.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pipe.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	return pipe
}

// servesWith starts the member n1 with these outputs, and waits until it grants a lock.
func servesWith(t *testing.T, out, log io.Writer) *crew {
	t.Helper()
	c := newCrew(t, 1)
	p := newProgram(t, "", []string{
		"serve", "--name", "n1", "--standalone", "--data-dir", c.dir, "--listen-client", c.clients["n1"], "--tick-interval", "15ms",
	})
	p.Stdout, p.Stderr = out, log
	c.runs["n1"] = p.start()
	locks := c.dial()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	eventually(t, "the member grants a lock", func() bool {
		_, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "c"})
		return err == nil || p.ended()
	})
	if p.ended() {
		t.Fatalf("the member has ended: %v", log)
	}
	return c
}

func TestServeWhoseLogIsNotRead(t *testing.T) {
	t.Parallel()
	pipe := fullPipe(t)
	servesWith(t, pipe, pipe).stop("n1")
}

func TestServeWithAFullOutput(t *testing.T) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skipf("this machine has no device that is always full: %v", err)
	}
	defer full.Close()
	log := &lines{}
	c := servesWith(t, full, log)
	eventually(t, "the log says why the ready line is missing", func() bool { return strings.Contains(log.String(), syscall.ENOSPC.Error()) })
	c.stop("n1")
}

// A member that fails must exit, so that it is restarted, also if it cannot say why.
func TestServeExitsThoughItsLogIsNotRead(t *testing.T) {
	t.Parallel()
	p := newProgram(t, "", []string{"serve", "--name", "n1", "--standalone", "--data-dir", filepath.Join(os.DevNull, "d")})
	p.Stderr = fullPipe(t)
	if code := p.run(); code != exit.Failed {
		t.Errorf("exit code %d, want %d", code, exit.Failed)
	}
}
