package server

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
)

func TestWarnsIfEveryClientMayChangeTheMembers(t *testing.T) {
	for _, allowed := range []bool{true, false} {
		var log strings.Builder
		(&policyFlags{noPolicy: true}).warn(&embed.Config{ServeMembers: allowed, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if strings.Contains(log.String(), "every client may add and remove members") != allowed {
			t.Errorf("with --allow-member-changes=%v, the log is %q", allowed, &log)
		}
	}
}
