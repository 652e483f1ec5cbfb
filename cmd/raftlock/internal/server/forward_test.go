package server

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestLongLeaseServesClientsAtThePeerPortAndTheDefaultOne(t *testing.T) {
	testsize.LongOnly(t)
	kubetest.Start(t, "billing").Setenv()
	shared, peer, local := secret.New(), testport.Reserve(t), testport.Reserve(t)
	t.Setenv("RAFTLOCK_SECRET", shared)
	keys, err := secret.Parse(shared)
	if err != nil {
		t.Fatal(err)
	}
	s := new(Server)
	cmd := &cobra.Command{RunE: s.Run}
	s.Register(cmd)
	s.cfg.ListenClient = local // in place of 7001, which may be busy
	cmd.SetArgs([]string{"--arbiter=kubernetes:billing", "--arbiter-grace=10s", "--data-dir=" + t.TempDir(), "--listen-peer=" + peer})
	ready, out := io.Pipe()
	cmd.SetOut(out)
	cmd.SetErr(t.Output())
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	ended := make(chan error, 1)
	go func() {
		defer out.Close()
		ended <- cmd.ExecuteContext(ctx)
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	if _, err := bufio.NewReader(ready).ReadString('\n'); err != nil {
		t.Fatal(err)
	}

	for _, address := range []string{peer, local} {
		locks, err := client.Dial(client.Config{Endpoints: []string{address}, TLS: keys.TLS()})
		if err != nil {
			t.Fatal(err)
		}
		if err := client.Do(ctx, locks, "report", func(context.Context, int64) error { return nil }); err != nil {
			t.Errorf("at %s: %v", address, err)
		}
		_ = locks.Close()
	}
}

func TestOnlyALeaseAloneForwardsTheDefaultPort(t *testing.T) {
	for flag, want := range map[string]string{"--zone=a": "127.0.0.1:7001", "--join=a:1": "", "--listen-client=:7002": "", "--peer-cert=f": ""} {
		s, cmd := new(Server), new(cobra.Command)
		s.Register(cmd)
		if err := cmd.ParseFlags([]string{"--arbiter=kubernetes:billing", flag}); err != nil {
			t.Fatal(err)
		}
		if s.shareClientPort(cmd); s.forwarded != want {
			t.Errorf("with %s, %q is forwarded, want %q", flag, s.forwarded, want)
		}
	}
}

func TestForwardingLeavesABusyPortAlone(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	forwardClients(other.Addr().String(), testport.Reserve(t), slog.New(slog.DiscardHandler))()
	conn, err := net.Dial("tcp", other.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}
