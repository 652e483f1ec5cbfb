package sqlrow_test

import (
	"database/sql"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
)

var servers = flag.Bool("servers", false, "start PostgreSQL, MariaDB and Redis from Debian's packages")

const patience = 2 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// server has the data and the Unix socket of one database. It opens no TCP port.
type server struct {
	t    *testing.T
	dir  string
	user *syscall.Credential
}

func newServer(t *testing.T) *server {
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

func connect(t *testing.T, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	must(t, err)
	db.SetMaxIdleConns(writers)
	t.Cleanup(func() { _ = db.Close() }) // the server may have ended
	return db
}

func startPostgreSQL(t *testing.T) *sql.DB {
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	if out, err := s.command(bin+"initdb", "--no-sync", "--no-locale", "-A", "trust", "-U", "postgres", "data").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	db := connect(t, "postgres", "user=postgres dbname=postgres sslmode=disable host="+s.dir)
	s.start(s.command(bin+"postgres", "-D", "data", "-F", "-h", "", "-k", s.dir), syscall.SIGINT, db.Ping)
	return db
}

func startMariaDB(t *testing.T) *sql.DB {
	s := newServer(t)
	socket := filepath.Join(s.dir, "socket")
	source := "root@unix(" + socket + ")/"
	admin := connect(t, "mysql", source)
	s.start(s.command("/usr/sbin/mariadbd", "--no-defaults", "--datadir="+s.dir, "--socket="+socket,
		"--skip-networking", "--skip-grant-tables", "--innodb-flush-log-at-trx-commit=0"), syscall.SIGTERM, admin.Ping)
	_, err := admin.Exec("CREATE DATABASE shop")
	must(t, err)
	return connect(t, "mysql", source+"shop")
}

// startRedis returns a function that runs one command.
func startRedis(t *testing.T) func(args ...string) (string, error) {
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
