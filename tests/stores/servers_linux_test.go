package stores_test

import (
	"cmp"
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

var (
	servers = flag.Bool("servers", false, "start PostgreSQL, PgBouncer, MariaDB and Redis from Debian's packages")
	mysqld  = flag.String("mysqld", "", "with -servers, also start this program of Oracle's MySQL")
)

// server has the data and the Unix socket of one database. It opens a loopback port only for tests that need TCP.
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
	// At its start, MariaDB deletes all temporary tables in this directory, also those of another server.
	cmd.Env = append(cmd.Environ(), "TMPDIR="+s.dir)
	return cmd
}

// run runs a command that prepares the server.
func (s *server) run(pattern string, args ...string) {
	if out, err := s.command(pattern, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", pattern, err, out)
	}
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
func startPostgreSQL(t testing.TB) string { return startPostgreSQLAt(t, "", "5432") }

// startPostgreSQLAt also listens on host, unless that is empty.
func startPostgreSQLAt(t testing.TB, host, port string, args ...string) string {
	const bin = "/usr/lib/postgresql/*/bin/"
	s := newServer(t)
	s.run(bin+"initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres", "data")
	source := "user=postgres dbname=postgres sslmode=disable port=" + port + " host=" + cmp.Or(host, s.dir)
	_, fsync := t.(*testing.B)
	args = append([]string{"-D", "data", fmt.Sprint("--fsync=", fsync), "-h", host, "-p", port, "-k", s.dir}, args...)
	s.start(s.command(bin+"postgres", args...), syscall.SIGINT, connect(t, "postgres", source).Ping)
	return source
}

// startPgBouncer pools the transactions for a source, and returns its own data source name.
func startPgBouncer(t testing.TB, source string) string {
	s := newServer(t)
	config := "[databases]\npostgres = " + strings.Replace(source, "sslmode=disable ", "", 1) +
		"\n[pgbouncer]\npool_mode = transaction\nauth_type = any\nignore_startup_parameters = extra_float_digits\nunix_socket_dir = " + s.dir + "\n"
	must(t, os.WriteFile(filepath.Join(s.dir, "config"), []byte(config), 0o644))
	pooled := "user=postgres dbname=postgres sslmode=disable port=6432 host=" + s.dir
	s.start(s.command("/usr/sbin/pgbouncer", "config"), syscall.SIGKILL, connect(t, "postgres", pooled).Ping)
	return pooled
}

// startMariaDB returns the data source name.
func startMariaDB(t testing.TB) string { return startMariaDBWith(t) }

func startMariaDBWith(t testing.TB, args ...string) string {
	s := newServer(t)
	s.run("/usr/bin/mariadb-install-db", "--no-defaults", "--datadir="+s.dir+"/data", "--force", "--auth-root-authentication-method=normal", "--skip-test-db")
	return s.serveShop("/usr/sbin/mariadbd", args...)
}

// startMySQL returns the data source name of Oracle's MySQL.
func startMySQL(t testing.TB) string { return startMySQLWith(t) }

func startMySQLWith(t testing.TB, args ...string) string {
	if *mysqld == "" {
		t.Skip("needs Oracle's MySQL: make stores-mysql")
	}
	s := newServer(t)
	s.run(*mysqld, "--no-defaults", "--datadir="+s.dir+"/data", "--initialize-insecure")
	return s.serveShop(*mysqld, append(args, "--mysqlx=OFF", "--sync-binlog=0")...)
}

func (s *server) serveShop(program string, args ...string) string {
	socket := filepath.Join(s.dir, "socket")
	source := "root@unix(" + socket + ")/"
	admin := connect(s.t, "mysql", source)
	args = append([]string{"--no-defaults", "--datadir=" + s.dir + "/data", "--socket=" + socket, "--skip-networking", "--innodb-flush-log-at-trx-commit=0"}, args...)
	s.start(s.command(program, args...), syscall.SIGTERM, func() error {
		_, err := admin.Exec("CREATE DATABASE IF NOT EXISTS shop") // a Galera node answers pings before it has joined
		return err
	})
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
