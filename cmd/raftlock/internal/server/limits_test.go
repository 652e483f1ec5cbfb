package server

import (
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock"
)

func TestEachLimitHasAFlag(t *testing.T) {
	s, cmd := new(Server), new(cobra.Command)
	s.Register(cmd)
	err := cmd.ParseFlags(strings.Fields(`--memory 256Mi --max-table-bytes 1.5MiB --max-locks 1 --max-waiters 2 --max-lock-waiters 3
		--max-pending 4 --min-ttl 1s --default-ttl 1m --max-ttl 1h --default-wait 2m --max-wait 2h`))
	want := raftlock.Limits{
		Bytes: 3 << 19, Locks: 1, Waiters: 2, LockWaiters: 3, Pending: 4,
		MinTTL: time.Second, DefaultTTL: time.Minute, MaxTTL: time.Hour, DefaultWait: 2 * time.Minute, MaxWait: 2 * time.Hour,
	}
	if err != nil || s.cfg.Limits != want || s.cfg.Memory != 256<<20 {
		t.Errorf("limits %+v, memory %d: %v", s.cfg.Limits, s.cfg.Memory, err)
	}
}

func TestWrongLimitNamesItsFlag(t *testing.T) {
	for _, wrong := range []string{"--memory=256", "--memory=much", "--memory=1,5GB", "--memory=-1", "--memory=9EiB", "--max-locks=-1"} {
		s := new(Server)
		cmd := &cobra.Command{RunE: s.Run, SilenceErrors: true, SilenceUsage: true}
		s.Register(cmd)
		cmd.SetArgs([]string{"--standalone", "--name=n1", "--listen-client=127.0.0.1:0", "--log-level=error", "--data-dir", t.TempDir(), wrong})
		flag, _, _ := strings.Cut(wrong, "=")
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}

func TestMemoryLimitsTheHeapUnlessTheEnvironmentDoes(t *testing.T) {
	for variable, want := range map[string]int64{"": 3 << 30, "1GiB": debug.SetMemoryLimit(-1)} {
		t.Setenv("GOMEMLIMIT", variable)
		undo := limitHeap(3 << 30)
		if got := debug.SetMemoryLimit(-1); got != want {
			t.Errorf("with GOMEMLIMIT=%s the limit is %d, want %d", variable, got, want)
		}
		undo()
	}
}
