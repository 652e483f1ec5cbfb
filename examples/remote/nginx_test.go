package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// The guide's configuration of nginx, with one member that runs and two that are down.
func TestProgramBehindNginx(t *testing.T) {
	const nginx = "/usr/sbin/nginx"
	if _, err := exec.LookPath(nginx); err != nil {
		t.Skip("nginx is not installed")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	member, err := embed.Start(ctx, embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"})
	check(err)
	defer member.Close()

	page, err := os.ReadFile("../../docs/guides/remote.md")
	check(err)
	_, recipe, _ := strings.Cut(string(page), "```nginx\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	dir, proxy := t.TempDir(), testport.Reserve(t)
	recipe = strings.NewReplacer("10.0.0.1:7001", testport.Reserve(t), "10.0.0.2:7001", testport.Reserve(t), "10.0.0.3:7001", member.ClientAddr(), "listen 7001", "listen "+proxy).Replace(recipe)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		recipe += kind + "_temp_path .;\n"
	}
	config := filepath.Join(dir, "nginx.conf")
	check(os.WriteFile(config, []byte("daemon off; master_process off; pid pid; events {} http { access_log off;\n"+recipe+"}"), 0o600))
	server := exec.CommandContext(ctx, nginx, "-e", "stderr", "-p", dir, "-c", config)
	check(server.Start())
	defer func() { cancel(); _ = server.Wait() }()

	var token int64
	check(run(ctx, client.Config{Endpoints: []string{proxy}}, func(_ context.Context, got int64) error { token = got; return nil }))
	if token == 0 {
		t.Error("the program has not led")
	}
}
