package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	if os.Getenv("NIGHTLY_INSTANCE") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// service is instances that all print to one file.
type service struct {
	*testing.T
	members   string
	secret    string
	period    time.Duration // of the reports
	names     []string
	out       *os.File
	instances map[string]*exec.Cmd
}

// newService starts three members at once, as README.md says.
func newService(t *testing.T, period time.Duration) *service {
	out, err := os.OpenFile(filepath.Join(t.TempDir(), "out"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })
	s := &service{T: t, out: out, secret: secret.New(), period: period, instances: map[string]*exec.Cmd{}}
	s.members = strings.Join([]string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}, ",")
	s.names = []string{"n1", "n2", "n3"}
	for _, name := range s.names {
		s.start(name)
	}
	s.found()
	return s
}

// found does what raftlock init does.
func (s *service) found() {
	keys, err := secret.Parse(s.secret)
	if err != nil {
		s.Fatal(err)
	}
	source, _ := certs.Open(keys.TLS(), certs.Files{}, nil)
	dialer := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer dialer.Close()
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
	defer cancel()
	if err := (operator.Operator{Transport: dialer, Addresses: strings.Split(s.members, ",")}).Init(ctx, protocol.InitRequest{}); err != nil {
		s.Fatal(err)
	}
}

func (s *service) start(name string) {
	instance := exec.CommandContext(s.Context(), os.Args[0])
	instance.Env = []string{
		"NIGHTLY_INSTANCE=1", "SCHEDULE=@every " + s.period.String(),
		"RAFTLOCK_JOIN=" + s.members, "RAFTLOCK_SECRET=" + s.secret, "RAFTLOCK_NAME=" + name, "RAFTLOCK_DATA_DIR=" + name,
	}
	instance.Dir, instance.Stdout, instance.Stderr = filepath.Dir(s.out.Name()), s.out, s.Output()
	if err := instance.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = instance.Wait() }) // the context has killed it
	s.instances[name] = instance
}

func (s *service) reports() []string {
	text, err := os.ReadFile(s.out.Name())
	if err != nil {
		s.Fatal(err)
	}
	return regexp.MustCompile(`report for \S+Z`).FindAllString(string(text), -1)
}

// await waits for more reports. It checks the order of all, and how many were repeats.
func (s *service) await(more, maxRepeats int) {
	s.Helper()
	reports, deadline := s.reports(), time.Now().Add(2*time.Minute)
	for want, tick := len(reports)+more, time.Tick(700*time.Millisecond); len(reports) < want; reports = s.reports() {
		if now := <-tick; now.After(deadline) {
			s.Fatalf("no more reports after %q", reports)
		}
	}
	if !slices.IsSorted(reports) || len(reports)-len(slices.Compact(slices.Clone(reports))) > maxRepeats {
		s.Fatalf("the reports are out of order, or have more than %d repeats: %q", maxRepeats, reports)
	}
}

// The fourth instance has no vote.
func TestFourInstances(t *testing.T) {
	testsize.FullOnly(t)
	s := newService(t, 2*time.Second)
	s.members += "," + testport.Reserve(t)
	s.start("n4")
	s.await(2, 0)
	testsize.NeedsUnix(t, "SIGTERM")
	for _, instance := range s.instances {
		_ = instance.Process.Signal(syscall.SIGTERM) // if it has ended, Wait says how
	}
	for name, instance := range s.instances {
		if err := instance.Wait(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A kill may repeat the run that it interrupts.
func TestLongInstancesAreKilledInTurn(t *testing.T) {
	testsize.LongOnly(t)
	s := newService(t, 2*time.Second)
	s.await(2, 0)
	for i, name := range s.names {
		if err := s.instances[name].Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = s.instances[name].Wait() // it reports the kill
		s.await(2, i+1)
		s.start(name)
		s.await(1, i+1)
	}
	t.Log(strings.Join(s.reports(), "\n"))
}
