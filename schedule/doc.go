// Package schedule runs a job at the times of a cron expression, on one of several instances.
// Every instance makes the same call:
//
//	err := schedule.Run(ctx, locks, "shop/report", "0 2 * * *",
//		func(ctx context.Context, due time.Time, token int64) error { … })
//
// It works with any client: [github.com/raftlock/raftlock/embed.Member.Client], one from
// [client.Dial], or one of [github.com/raftlock/raftlock/testcluster].
//
// If an instance dies before a run's success is recorded, another one repeats the run with the same
// due time. To prevent duplicates, store that time in the same transaction as the result, as
// [github.com/raftlock/raftlock/fence.DB.Once] does. A missed or failing due time is dropped when
// the next one is due; see [WithCatchUp].
//
// Runs hold a lock, so they do not overlap. But a lock cannot stop a frozen process. So send
// the token with every read and write: see [github.com/raftlock/raftlock/fence].
//
// At a shutdown, a run has 20 s to finish. Pass [WithDrain] if it needs longer. [Trigger], [Pause],
// [Resume], [Delete] and [History] manage a job from any process. [Next] lists upcoming due times.
//
// [docs/guides/jobs.md] is the guide.
//
// # Expressions
//
// The five fields are minute, hour, day of month, month and day of week. If both day fields are
// restricted, a day that matches either is due. Quotes around an expression are ignored.
//
//	0 15 2 * * *           only with WithSeconds: of six fields, the first is the second
//	0 9 * January Monday   names may be full or abbreviated
//	0 0 * * THU-TUE/2      a range may wrap around
//	0 18 L * *             the last day of the month
//	0 9 15W * *            the weekday nearest to the 15th
//	0 9 * * MON#1          the first Monday of the month
//	0 9 * * FRI#L          the last Friday of the month; 5L is the same
//	*/60 * * * *           hourly
//	0 */24 * * *           daily
//	@daily                 the start of that period; also @hourly, @weekly, @monthly and @yearly
//	@every 5m              multiples of that interval since 1970 UTC
//
// Whatever may have been meant in another way is refused, with the likely cause:
//
//	0 9 * * 1, 5           a space beside a comma
//	0 2 * * * *            six fields without WithSeconds; the last may be a year, for which there is no field
//	0 9 ? * 2-6            weekday numbers beside a ?, because Quartz counts Sunday as 1; write MON-FRI
//
// See also [WithLocation] and [Warnings].
//
// # Clock skew
//
// Due times follow the wall clock. Each instance compares its clock with that of the cluster's leader.
//
//   - If clocks differ by up to a minute, a run can start that much too early. It is not repeated.
//   - An instance that is more than a minute ahead reports [ErrClock], and delays each start by the
//     difference, but by five minutes at most. So instances with a correct clock go first, and a
//     leader with a slow clock cannot stop the job.
//   - If an instance stays more than five minutes ahead, or is ahead when it registers a new job,
//     the job record is dated in the future. The other instances report ErrClock.
//   - If the leader and an instance were both ahead, the record is dated in the future if that
//     instance started a run early, registered the job or changed its expression. The instance
//     reports ErrClock within a minute after the clock is corrected.
//   - When the leader's clock is corrected, the job resumes within a minute, unless its record is
//     dated in the future.
//   - A manual run fails if its due time is more than a minute in the future.
//
// A job whose record is dated in the future does not run until that date, because going back could
// repeat a due time, or run one from before the deployment. [Delete] resets the record.
//
// # Cost
//
// All jobs of a client share one watch, and one limit on concurrent calls. A randomly chosen instance
// claims each run, so runs spread evenly. A run takes eight writes, regardless of the number of
// instances. Recording skipped due times during a run or a wait takes two writes, at most every 10 s.
// While clock skew delays a job, the instance reads the leader's clock every 15 s, which takes two
// writes. Each scrape of the job metrics scans all locks, and exposes the jobs' names.
//
// # What happens if
//
//   - If you deploy a new job, nothing runs before its first due time. A renamed job is a new one, so both can
//     run during the rollout.
//   - If a run fails or panics, it is retried until the next run is due, with a backoff that doubles from 1 s
//     to 10 minutes. An instance on which it has failed waits up to 2 s longer, so that another goes first.
//     There is no retry if an error of fenced.Once says that part of the work may have committed.
//   - If a run reaches WithMaxAttempts, or returns schedule.Permanent(err), the job gives up on that due time,
//     and OnError receives ErrGivenUp. Later due times run as usual.
//   - A crash, a lost lock or the end of [its drain] interrupts a scheduled run. Another instance then repeats
//     the run with the same due time, as soon as the lock is released or expires. An interruption counts as an
//     attempt, and the backoff applies from the second interruption on. After three repeats, a newer due time
//     replaces the old one.
//   - If an instance crashes shortly before a due time, the run starts up to 2 s late.
//   - If you change the expression, both expressions apply until the last old instance stops. No due time runs
//     twice.
//   - If no instance runs the job for about 30 days, its record expires, and so does a pause of the job. That
//     time is shorter if you have lowered Limits.MaxTTL. The job then counts as new, and does not catch up.
//
// With WithCatchUp(All), a failed run is not retried if the next is already due. OnError gets a zero due time
// if the error concerns the clock or the job record. Each instance gives each warning to OnWarning at most once
// an hour. The warning about a shared name comes late, and not at all if two programs have the same expression.
//
// After the time of client.WithMaxHold, the run's context is cancelled, the renewals stop, and the run counts
// as failed. If your function ignores its context, another instance retries the run after the TTL. Both then
// run at once, and only the fencing token protects your data.
//
// If no run is in progress at a shutdown, Run returns at once. If Run's context is that of work under another
// lock, as inside client.Lead, the default of [WithDrain] is 0, because that context may have ended with the
// loss of the lock.
//
// # Overdue and skipped
//
// A job is overdue from a due time until a run succeeds, even if all its instances are gone. While its first
// attempt is still running, it becomes overdue only at the next due time. A paused job is never overdue, and
// due times that were given up do not count. Neither do those that are skipped while an instance runs the job
// or waits for its lock.
//
// A due time is skipped if it never starts: because of downtime, a long run, a busy lock, a pause or
// --skip-missed. `raftlock jobs` shows their number. The metrics include manual runs, and the status page gives
// them a round mark.
//
// # The job's locks
//
// A run holds the lock NAME. The job record is stored in locks whose names begin with NAME:job and end in
// :done.
//
// In a [policy], allow `lock` and `look` for `NAME*`, not only `NAME:*`. Add 3 kB to the quota `bytes` for each
// job's history. Instances and operators may have different identities, but deleting what another identity has
// written needs the permission `force`. Anyone with `look` can read the history, including the first 256 bytes
// of each error.
//
// # Errors
//
//   - ErrGivenUp, from OnError: The last attempt for a due time has failed. Rerun it with Trigger.
//   - ErrClock, from OnError: A clock is wrong.
//   - ErrUnknownJob, from Trigger, Pause and the like: No instance has registered the job, or you lack the look
//     permission.
//   - ErrRunning, from Delete: A run is in progress. Retry after it.
//   - ErrRunFailed, from Request.Wait: The manual run failed, was interrupted, or was replaced by a newer
//     request.
//
// [docs/guides/jobs.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md
// [its drain]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md#deployments
// [policy]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#write-a-policy
package schedule
