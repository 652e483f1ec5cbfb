package main

import (
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

func TestJobRowShowsSkipsAndASharedName(t *testing.T) {
	row := jobRow(jobrecord.Status{Schedule: "@daily (UTC)", OtherSchedule: "@hourly (UTC)", Doubled: true, Skipped: 45, LastSkipped: time.Unix(1e9, 0)})
	for _, want := range []string{"alternates with @hourly (UTC)", "runs it twice", "45 (last 2001-09-0"} {
		if !strings.Contains(strings.Join(row, " "), want) {
			t.Errorf("%q lacks %q", row, want)
		}
	}
}
