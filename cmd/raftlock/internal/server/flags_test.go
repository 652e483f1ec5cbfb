package server

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/internal/testutil/kubetest"
)

func TestServeCleansVariablesAndWarnsOfSlips(t *testing.T) {
	home := t.TempDir()
	for name, value := range map[string]string{
		"HOME": home, "USERPROFILE": home, "RAFTLOCK_DATA_DIR": `"~/locks"`, "RAFTLOCK_NAME": "n1\r", "RAFTLOCK_VOTERS": "'5'", "RAFTLOCK_MEMORY": `"64MiB"`,
		"RAFTLOCK_SECRET": `""`, "RAFTLOCK_POLICY_FILE": "policy.json",
	} {
		t.Setenv(name, value)
	}
	s, cmd := new(Server), new(cobra.Command)
	s.Register(cmd)
	if err := cmd.ParseFlags([]string{"--audit-log=~/audit"}); err != nil {
		t.Fatal(err)
	}
	if err := cmd.PreRunE(cmd, nil); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	cfg, err := s.config(&log)
	if err != nil || filepath.Dir(cfg.DataDir) != home || filepath.Dir(s.guarding.audit) != home || cfg.Name != "n1" || cfg.Voters != 5 || cfg.Memory != 64<<20 {
		t.Errorf("%+v, audit log %s: %v", cfg, s.guarding.audit, err)
	}
	if !strings.Contains(log.String(), "did you mean RAFTLOCK_POLICY?") {
		t.Errorf("the log is %q", &log)
	}
}

func TestServeReadsTheArbiter(t *testing.T) {
	kubetest.Start(t, "billing").Setenv()
	for value, want := range map[string]string{"kubernetes:billing": "Lease shop/billing 5m0s <nil>", "billing": "--arbiter: want kubernetes:NAME", "": "<nil> 5m0s <nil>"} {
		s, cmd := new(Server), new(cobra.Command)
		s.Register(cmd)
		if err := cmd.ParseFlags([]string{"--name=n1", "--data-dir=d", "--arbiter=" + value, "--arbiter-grace=5m"}); err != nil {
			t.Fatal(err)
		}
		cfg, err := s.config(io.Discard)
		if got := fmt.Sprintln(cfg.Arbiter, cfg.ArbiterGrace, err); !strings.Contains(got, want) {
			t.Errorf("--arbiter=%s gives %s", value, got)
		}
	}
}

func TestLeaseNeedsNoOtherFlagAndSharesThePeerPort(t *testing.T) {
	kubetest.Start(t, "billing").Setenv()
	for flag, want := range map[string]string{"--zone=a": "", "--listen-client=127.0.0.1:7002": "127.0.0.1:7002"} {
		s, cmd := new(Server), new(cobra.Command)
		s.Register(cmd)
		if err := cmd.ParseFlags([]string{"--arbiter=kubernetes:billing", flag}); err != nil {
			t.Fatal(err)
		}
		s.shareClientPort(cmd)
		if cfg, err := s.config(io.Discard); err != nil || cfg.ListenClient != want {
			t.Errorf("with %s, the client port is %q: %v", flag, cfg.ListenClient, err)
		}
	}
}

func TestMisspelledVariableIsNamedBeforeTheErrorThatItCauses(t *testing.T) {
	t.Setenv("RAFTLOCK_JION", "a:1")
	s := new(Server)
	s.Register(new(cobra.Command))
	var log strings.Builder
	if _, err := s.config(&log); err == nil || !strings.Contains(log.String(), "did you mean RAFTLOCK_JOIN?") {
		t.Errorf("the error is %v, and the log is %q", err, &log)
	}
}
