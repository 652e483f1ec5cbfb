// Package schedule runs a job at the times of a cron expression, on one of several instances.
// Every instance makes the same call:
//
//	err := schedule.Run(ctx, locks, "report", "0 2 * * *",
//		func(ctx context.Context, due time.Time, token int64) error { … })
//
// It works with any client: an embedded member's, a remote one, or one of package testcluster.
//
// A job runs at least once, not exactly once. If its instance dies before the success is
// recorded, another one repeats the run with the same due time. To prevent duplicates, store
// that time in the same transaction as the result, and look there first.
//
// Runs hold a lock, so they do not overlap. But a lock cannot stop a paused process. So send
// the token with every read and write: see package fence.
//
// In production, give Run WithDrain, so that a deployment lets a run finish. Trigger, Pause,
// Resume, Delete and History steer a job from any process. Next shows what an expression means.
//
// docs/guides/jobs.md has all rules.
package schedule
