// Package schedule runs a job at the times of a cron expression, on one of several instances.
// Every instance makes the same call:
//
//	err := schedule.Run(ctx, locks, "shop/report", "0 2 * * *",
//		func(ctx context.Context, due time.Time, token int64) error { … })
//
// It works with any client: [github.com/raftlock/raftlock/embed.Member.Client], one from
// [client.Dial], or one of [github.com/raftlock/raftlock/testcluster].
//
// A job runs at least once, not exactly once. If its instance dies before the success is
// recorded, another one repeats the run with the same due time. To prevent duplicates, store
// that time in the same transaction as the result, as [github.com/raftlock/raftlock/fence.DB.Once] does.
//
// Runs hold a lock, so they do not overlap. But a lock cannot stop a frozen process. So send
// the token with every read and write: see [github.com/raftlock/raftlock/fence].
//
// In production, pass [WithDrain] to [Run], so that a deployment lets a run finish. [Trigger], [Pause],
// [Resume], [Delete] and [History] manage a job from any process. [Next] lists upcoming due times.
//
// [docs/guides/jobs.md] is the guide.
//
// [docs/guides/jobs.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md
package schedule
