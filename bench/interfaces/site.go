//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// site has the files and processes of a run.
type site struct {
	options
	ctx       context.Context
	temp      string
	secret    string
	app, own  certs.Files // of the callers, and of Redis and etcd
	appTLS    *tls.Config
	processes []*exec.Cmd
}

func newSite(ctx context.Context, o options) (s *site, err error) {
	s = &site{options: o, ctx: ctx, secret: secret.New()}
	if s.temp, err = os.MkdirTemp(o.dir, "interfaces"); err != nil {
		return nil, err
	}
	if err := s.issueCertificates(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// issueCertificates gives all systems certificates of the same kind.
func (s *site) issueCertificates() error {
	keys, err := secret.Parse(s.secret)
	if err != nil {
		return err
	}
	app, appErr := keys.Client("app", time.Now().Add(90*24*time.Hour))
	own, ownErr := keys.TLS("127.0.0.1").GetCertificate(nil)
	if err := errors.Join(appErr, ownErr); err != nil {
		return err
	}
	ownKey, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	write := func(name string, contents []byte) string {
		path := filepath.Join(s.temp, name)
		err = errors.Join(err, os.WriteFile(path, contents, 0o600))
		return path
	}
	s.app = certs.Files{Cert: write("app.pem", app.Cert), Key: write("app.key", app.Key), CA: write("ca.pem", app.CA)}
	s.own = certs.Files{
		Cert: write("own.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]})),
		Key:  write("own.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: ownKey})), CA: s.app.CA,
	}
	if err != nil {
		return err
	}
	source, err := certs.Open(nil, s.app, nil)
	if err == nil {
		s.appTLS = source.Config()
	}
	return err
}

func (s *site) close() {
	for _, cmd := range s.processes {
		_ = cmd.Process.Kill() // it may have ended
	}
	for _, cmd := range s.processes {
		_ = cmd.Wait() // it reports the kill
	}
	_ = os.RemoveAll(s.temp) // the figures are complete
}

func (s *site) start(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.processes = append(s.processes, cmd)
	return nil
}

// startDriver starts a process that reads loads, and prints their outcomes.
func (s *site) startDriver(cmd *exec.Cmd) (driver, error) {
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	loads, outcomes := json.NewEncoder(in), json.NewDecoder(out)
	return func(l load) (o outcome, err error) {
		if err := errors.Join(loads.Encode(l), outcomes.Decode(&o)); err != nil {
			return o, fmt.Errorf("%s has ended: %w", cmd.Path, err)
		}
		return o, nil
	}, s.start(cmd)
}

// inProcess is the driver of callers in this process.
func (s *site) inProcess(pair pairFunc) driver {
	return func(l load) (outcome, error) { return l.offer(s.ctx, pair) }
}

// await repeats a call until it succeeds, for up to a minute.
func (s *site) await(call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	for {
		if err := call(ctx); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// servers are the processes of one system.
type servers struct {
	secure    bool
	processes []*exec.Cmd
	endpoints []string // for its own protocol

	// Only raftlock has these. Its lists begin with the leader.
	urls     []string
	embedded driver
}

func (v *servers) scheme() string {
	return map[bool]string{false: "http://", true: "https://"}[v.secure]
}

func (v *servers) cpu() (sum time.Duration, _ error) {
	for _, cmd := range v.processes {
		used, err := host.CPU(cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}
