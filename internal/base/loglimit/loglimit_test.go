package loglimit_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/loglimit"
)

func TestFloodIsCutAndTheLogSaysSo(t *testing.T) {
	var out strings.Builder
	var limiter loglimit.Limiter
	logger, now := slog.New(slog.NewTextHandler(&out, nil)), time.Now()
	for i := range 25 {
		limiter.Warn(logger, now.Add(time.Duration(i)*time.Second), "lost", "n", i)
	}
	limiter.Warn(logger, now.Add(time.Minute), "lost", "n", 25)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 11 || !strings.HasSuffix(lines[9], "n=9 muted_for=51s") || !strings.HasSuffix(lines[10], "n=25 not_logged=15") {
		t.Errorf("the log is\n%s", &out)
	}
}
