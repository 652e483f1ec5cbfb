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
// restricted, a day that matches either is due, unless the day of week begins with +. Quotes around
// an expression are ignored.
//
//	0 15 2 * * *           only with WithSeconds: of six fields, the first is the second
//	0 9 * January Monday   names may be full or abbreviated
//	0 0 * * THU-TUE/2      a range may wrap around
//	0 18 L * *             the last day of the month
//	0 9 15W * *            the weekday nearest to the 15th
//	0 9 * * MON#1          the first Monday of the month
//	0 9 * * FRI#L          the last Friday of the month; 5L is the same
//	0 9 13 * +FRI          each Friday the 13th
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
//	0 8 * * 1/2            a step that reaches day 7, which robfig/cron lacks; write MON,WED,FRI, and SUN if you mean it
//	0 8 */2 * MON          */ in one of two restricted day fields, where Debian's cron needs both to match;
//	                       write +MON for that, or 1-31/2 for days that match either
//	0 8 +1-7 * MON         a + anywhere but at the start of the day of week
//
// See also [WithLocation] and [Warnings].
//
// # Cost
//
// All jobs of a client share one watch, and one limit on concurrent calls. A randomly chosen instance
// claims each run, so runs spread evenly. A run takes eight writes, regardless of the number of
// instances. Recording skipped due times during a run or a wait takes two writes, at most every 10 s.
// While clock skew delays a job, the instance reads the leader's clock every 15 s, which takes two
// writes. Each scrape of the job metrics scans all locks, and exposes the jobs' names.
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
// The manual has [the rules for rare events], such as a wrong clock or a changed expression.
//
// [docs/guides/jobs.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md
// [policy]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#write-a-policy
// [the rules for rare events]: https://github.com/raftlock/raftlock/blob/main/docs/reference/jobs.md
package schedule
