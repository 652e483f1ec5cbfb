package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
)

type job struct {
	name, when string
	work       func(ctx context.Context, due time.Time, token int64) error
}

var jobs = []job{
	{"billing/reminders", "CRON_TZ=Europe/Berlin 0 9 * * MON-FRI", sendReminders},
	{"billing/statements", "CRON_TZ=Europe/Berlin 0 18 L * *", writeStatements}, // on the last day of a month
}

// run is called on every instance. It returns when ctx has ended, and the current run has finished.
func (j job) run(ctx context.Context, locks client.RaftLockClient) error {
	return schedule.Run(ctx, locks, j.name, j.when, j.work, schedule.WithDrain(drain), schedule.WithMaxAttempts(5))
}

// sendReminders stands for your work. A run may be repeated, so store due with its result.
func sendReminders(_ context.Context, due time.Time, token int64) error {
	slog.Info("sending reminders", "due", due, "token", token)
	return nil
}

func writeStatements(_ context.Context, due time.Time, token int64) error {
	slog.Info("writing statements", "due", due, "token", token)
	return nil
}
