// Package gocronlock has a Locker and an Elector for gocron v2. It is a module of its own, so
// that raftlock does not depend on gocron.
//
// Prefer the Elector: it needs no names, windows or aligned ticks. The Locker spreads the jobs
// over the schedulers, but each job needs its own gocron.WithName.
//
//	locker, err := gocronlock.NewLocker(locks, "cron/", 30*time.Second)
//	…
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
// gocron's interfaces carry no due time, no result and no token. So:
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
