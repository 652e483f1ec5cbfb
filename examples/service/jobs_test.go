package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

// Virtual time begins on 1 January 2000, at 00:00 UTC.
func TestReportIsWrittenEachNightInBerlinTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
		defer cancel()
		s, db := newService(t, testcluster.New(t, 1).Client())
		if err := s.runReports(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		var dues string
		if err := db.QueryRow("SELECT group_concat(due, ' ') FROM reports").Scan(&dues); err != nil {
			t.Fatal(err)
		}
		if dues != "2000-01-01T02:00:00+01:00 2000-01-02T02:00:00+01:00" {
			t.Errorf("there are reports for %s", dues)
		}
	})
}
