package schedule_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func TestProgramOfTheJobsPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, reports := testcluster.New(t, 3).Client(), 0
		writeReport := func(context.Context, time.Time, int64) error { reports++; return nil }
		ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
		defer cancel()

		err := schedule.Run(ctx, locks, "report", "0 2 * * *",
			func(ctx context.Context, due time.Time, token int64) error {
				return writeReport(ctx, due, token)
			},
			schedule.WithLock(client.WithMaxHold(time.Hour)),
			schedule.OnError(func(due time.Time, err error) { slog.Error("report", "due", due, "error", err) }))

		if !errors.Is(err, context.DeadlineExceeded) || reports != 2 {
			t.Errorf("%d reports, error %v", reports, err)
		}
	})
}
