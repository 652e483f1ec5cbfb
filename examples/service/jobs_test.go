package main

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

// Virtual time begins on Saturday, 1 January 2000.
func TestRemindersGoOutOnWeekdaysInBerlinTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*24*time.Hour)
		defer cancel()
		var sent []string
		reminders := jobs[0]
		reminders.work = func(_ context.Context, due time.Time, _ int64) error {
			sent = append(sent, due.Format("Mon 15:04 MST"))
			return nil
		}
		err := reminders.run(ctx, testcluster.New(t, 1).Client())
		if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(sent, []string{"Mon 09:00 CET", "Tue 09:00 CET"}) {
			t.Errorf("sent at %q, error %v", sent, err)
		}
	})
}
