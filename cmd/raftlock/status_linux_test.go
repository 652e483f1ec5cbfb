package main

import (
	"context"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
)

// The member has answered, so a monitor must not report an outage.
func TestStatusAndTopReportNoOutageAtALimit(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Limits: access.Limits{Connections: 2}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	for range 2 { // they take both connections
		other, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}})
		noError(t, err)
		t.Cleanup(func() { _ = other.Close() })
		_, err = other.GetStatus(t.Context(), &client.GetStatusRequest{})
		noError(t, err)
	}
	for _, command := range []string{"status", "top"} {
		var out strings.Builder
		code := run(t.Context(), []string{command, "--endpoints", m.ClientAddr()}, &out, &out)
		if said := out.String(); code != exit.Failed || !strings.Contains(said, "rate limited") || strings.Contains(said, "no answer") {
			t.Errorf("%s: exit code %d: %s", command, code, said)
		}
	}
}

func TestStatusAndTopReportNoOutageToAStranger(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) { return access.Rights{}, nil },
	})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	for _, command := range []string{"status", "top"} {
		var out strings.Builder
		code := run(t.Context(), []string{command, "--endpoints", m.ClientAddr()}, &out, &out)
		if said := out.String(); code != exit.Failed || !strings.Contains(said, "permission denied") || strings.Contains(said, "no answer") {
			t.Errorf("%s: exit code %d: %s", command, code, said)
		}
	}
}
