//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

var errNoPostgres = errors.New("PostgreSQL is missing: install Debian's package postgresql")

// startPostgres starts a server with its default settings on a loopback port, and returns its data source name.
func startPostgres(ctx context.Context) (source string, stop func(), err error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		return "", nil, errNoPostgres
	}
	dir, err := os.MkdirTemp("", "requests")
	if err != nil {
		return "", nil, err
	}
	p := &postgres{bin: filepath.Dir(found[len(found)-1]), dir: dir, password: rand.Text()}
	if err = p.create(); err == nil {
		source, err = p.serve(ctx)
	}
	if err != nil {
		p.stop()
		return "", nil, fmt.Errorf("start PostgreSQL: %w", err)
	}
	return source, p.stop, nil
}

type postgres struct {
	bin, dir, password string
	user               *syscall.Credential
	server             *exec.Cmd // nil until it runs
}

func (p *postgres) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.bin, program), args...)
	cmd.Dir, cmd.SysProcAttr = p.dir, &syscall.SysProcAttr{Credential: p.user, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

func (p *postgres) create() error {
	if os.Geteuid() == 0 { // it refuses to run as root
		const nobody = 65534
		p.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(p.dir, nobody, nobody); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(p.dir, "password"), []byte(p.password), 0o644); err != nil { // only its owner can enter dir
		return err
	}
	out, err := p.command("initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "password", "--pwfile", "password", "-U", "postgres", "data").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

func (p *postgres) serve(ctx context.Context) (source string, _ error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	port := fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
	server := p.command("postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", "")
	if err := errors.Join(l.Close(), server.Start()); err != nil {
		return "", err
	}
	p.server, source = server, "host=127.0.0.1 user=postgres dbname=postgres sslmode=disable port="+port+" password="+p.password
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		conn, err := pgx.Connect(ctx, source)
		if err == nil {
			return source, conn.Close(ctx)
		}
		if ctx.Err() != nil {
			return "", err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (p *postgres) stop() {
	if p.server != nil {
		_ = p.server.Process.Signal(syscall.SIGQUIT) // it may have ended
		_ = p.server.Wait()
	}
	_ = os.RemoveAll(p.dir)
}
