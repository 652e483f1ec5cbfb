// Package gocronlock provides a [Locker] and an [Elector] for gocron v2. It is a separate module,
// so that raftlock does not depend on gocron.
//
// A tick is one scheduled execution of a job. The Elector runs all ticks on one scheduler. Prefer
// it, because it needs no job names or aligned schedules. The Locker spreads the ticks over the
// schedulers, but each job needs its own gocron.WithName.
//
//	locker, err := gocronlock.NewLocker(locks, "cron/", 30*time.Second)
//	…
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
// gocron's interfaces pass no due time, result or fencing token, which causes these limitations:
//
//   - A run is lost if it fails, if its instance dies, or if the cluster is down at its time.
//   - A job is not notified when its lock is lost. Then two runs can overlap.
//   - A job has no fencing token.
//   - A tick can run twice: with a Locker if the clocks differ too much, and with an Elector
//     when the leader changes.
//   - With a Locker, a tick that waits in gocron for longer than the window runs again on that
//     scheduler. That happens under gocron.WithLimitConcurrentJobs with LimitModeWait.
//   - With a Locker, Job.RunNow counts as a tick. A regular tick within the next window is skipped.
//   - With an Elector, Job.RunNow and gocron.WithStartImmediately have an effect only on the leader.
//     A tick is lost if the first election takes more than 10 s.
//
// If any of that matters, use [github.com/raftlock/raftlock/schedule.Run].
package gocronlock
