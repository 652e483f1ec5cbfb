package main

import (
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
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

// A variable that no flag reads would be ignored in silence.
func TestDeploymentsSetVariablesThatExist(t *testing.T) {
	var help strings.Builder
	for _, cmd := range []*cobra.Command{serveCommand(), statusCommand()} {
		help.WriteString(cmd.Flags().FlagUsages())
	}
	for _, file := range []string{"contrib/kubernetes.yaml", "contrib/raftlock.service", "contrib/Dockerfile", "docs/deployment.md"} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`RAFTLOCK_[A-Z_]+`).FindAllString(string(text), -1) {
			if !strings.Contains(help.String(), "[$"+name+"]") {
				t.Errorf("%s sets %s, which no flag reads", file, name)
			}
		}
	}
}
