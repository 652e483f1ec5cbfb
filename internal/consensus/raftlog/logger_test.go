package raftlog

import (
	"log/slog"
	"strings"
	"testing"
)

func TestHarmlessWarningsAreDebugMessages(t *testing.T) {
	for format, level := range map[string]string{
		"%x is unpromotable and can not campaign":                                                   "DEBUG",
		"%x cannot campaign at term 2 since there are still pending configuration changes to apply": "DEBUG",
		"%x is unpromotable; campaign() should have been called":                                    "WARN",
	} {
		var out strings.Builder
		NewLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))).Warningf(format, 1)
		if !strings.Contains(out.String(), "level="+level) {
			t.Errorf("want level %s: %s", level, &out)
		}
	}
}
