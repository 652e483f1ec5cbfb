package sqlrow_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

var servers = flag.Bool("servers", false, "start PostgreSQL, MariaDB and Redis from Debian's packages")

// server has the data and the Unix socket of one database. It opens no TCP port.
type server struct {
	t    testing.TB
	dir  string
	user *syscall.Credential
}

func newServer(t testing.TB) *server {
	if !*servers {
		t.Skip("needs database servers: make stores")
	}
	dir, err := os.MkdirTemp("", "store") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	s := &server{t: t, dir: dir}
	if os.Geteuid() == 0 { // the databases refuse to run as root
		const nobody = 65534
		s.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		must(t, os.Chown(dir, nobody, nobody))
	}
	return s
}

func (s *server) command(pattern string, args ...string) *exec.Cmd {
	found, _ := filepath.Glob(pattern)
	if len(found) == 0 {
		s.t.Fatalf("%s is missing: .ci/run stores installs it", pattern)
	}
	cmd := exec.Command(found[len(found)-1], args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Credential: s.user, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// start runs cmd until the test ends, and waits until ping succeeds.
func (s *server) start(cmd *exec.Cmd, stop os.Signal, ping func() error) {
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	must(s.t, cmd.Start())
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		_ = cmd.Wait() // the log says more
	}()
	s.t.Cleanup(func() {
		_ = cmd.Process.Signal(stop) // it may have ended
		<-gone
	})
	for limit := time.After(patience); ping() != nil; {
		select {
		case <-gone:
			s.t.Fatalf("%s has ended:\n%s", cmd, &log)
		case <-limit:
			s.t.Fatalf("%s does not answer: %v", cmd, ping())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// startPostgreSQL returns the data source name. Only benchmarks wait for the disk.
func startPostgreSQL(t testing.TB) string {
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	if out, err := s.command(bin+"initdb", "--no-sync", "--no-locale", "-A", "trust", "-U", "postgres", "data").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	source := "user=postgres dbname=postgres sslmode=disable host=" + s.dir
	_, fsync := t.(*testing.B)
	s.start(s.command(bin+"postgres", "-D", "data", fmt.Sprint("--fsync=", fsync), "-h", "", "-k", s.dir), syscall.SIGINT, connect(t, "postgres", source).Ping)
	return source
}

// startMariaDB returns the data source name.
func startMariaDB(t testing.TB) string {
	s := newServer(t)
	socket := filepath.Join(s.dir, "socket")
	source := "root@unix(" + socket + ")/"
	admin := connect(t, "mysql", source)
	s.start(s.command("/usr/sbin/mariadbd", "--no-defaults", "--datadir="+s.dir, "--socket="+socket,
		"--skip-networking", "--skip-grant-tables", "--innodb-flush-log-at-trx-commit=0"), syscall.SIGTERM, admin.Ping)
	_, err := admin.Exec("CREATE DATABASE shop")
	must(t, err)
	return source + "shop"
}

// startRedis returns a function that runs one command.
func startRedis(t testing.TB) func(args ...string) (string, error) {
	s := newServer(t)
	call := func(args ...string) (string, error) {
		out, err := s.command("/usr/bin/redis-cli", append([]string{"-e", "-s", "socket"}, args...)...).CombinedOutput()
		return strings.TrimRight(string(out), "\n"), err
	}
	s.start(s.command("/usr/bin/redis-server", "--port", "0", "--unixsocket", "socket"), syscall.SIGTERM, func() error {
		_, err := call("PING")
		return err
	})
	return call
}
