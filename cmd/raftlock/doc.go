// Command raftlock runs commands under a distributed lock, inspects locks and jobs,
// and operates a lock cluster.
//
//	raftlock demo                    show a cluster of three members at work
//	raftlock lock NAME -- COMMAND    run a command while holding a lock
//	raftlock status --cluster        check the health of a cluster
//	raftlock help                    list all commands
//
// The commands lock, once and cron require Linux. [docs/reference/command.md] lists
// the commands, and `raftlock help COMMAND` shows the flags and exit codes of each.
//
// # After a recovery
//
// The plan of `recover --live` warns if --pause is shorter than a recent TTL, if an instance in --gone is
// running, or if a backup may be newer than the best log. Each address that does not answer can delay a
// recovery by a few seconds. When it has succeeded, the command prints "Quorum restored". If you need the
// status page's history, save the output of `raftlock top --once` first.
//
// No lock from before the recovery can be renewed, because the survivor may have missed that it expired or was
// released by force. Renew returns ErrNotLockOwner. Work under Do, Hold or Lead can go on until its lease runs
// out, and release the lock. Holders that the survivor does not know lose their locks at the next renewal.
// After the pause, a retried Acquire whose answer was lost gets its lock with a new token.
//
// A call of Once that was waiting during a restore can skip its run, so check its result. recover raises TERM
// and APPLIED in `raftlock status`, so very large values are harmless.
//
// If you run `raftlock job resume --skip-missed` during the recovery pause, only its own answer confirms the
// skip, because `raftlock jobs` goes on showing the job as overdue until the recovery pause is over.
//
// Two risks remain after a recovery:
//
//   - A wrong clock. recover starts the tokens one day ahead of the survivor's clock. They can repeat if that
//     clock is more than a day behind those of the old members. Within 27 hours of an earlier bootstrap,
//     recovery or restore, it must not be behind at all. If in doubt, pass the highest token in your databases
//     to recover or restore as --token-above.
//   - A share that was released by force may reappear. It keeps Lock.Floor low, so your database accepts its
//     token. Release it again.
//
// An instance that starts on a copy of a voter's data directory, as on a cloned machine, fails with ErrLocked.
// The copy is rejected from then on, so restart that instance with an empty directory. If the original is down,
// or does not answer within a second, the cluster cannot distinguish the copy from a restart.
//
// # Connecting from elsewhere
//
// Pass the instances' addresses, or a DNS name that lists them, as --endpoints or RAFTLOCK_ENDPOINTS. With an
// arbiter, their default port is 7101. The cluster needs [a secret of your own]. Pass it as --secret-file or
// RAFTLOCK_SECRET. RAFTLOCK_SECRET is ignored if you pass --secret-file, a TLS flag or --insecure. If lock,
// once and cron use that variable, they remove it from the environment of your command, and set
// RAFTLOCK_SECRET_REMOVED=1. If your command calls raftlock itself, use RAFTLOCK_SECRET_FILE. A process of the
// same user can still read the secret through /proc, so use a client certificate for jobs that you do not
// trust.
//
// For fixed members, pass the client addresses of all members. An embedded member needs a fixed port in
// ListenClient for this. Without a secret, connections from other machines need [certificates], or --insecure
// on a trusted network.
//
// From elsewhere, init, `backup --live` and `recover --live` require the secret or an instance's certificate,
// and always connect directly. All other commands honor HTTPS_PROXY and NO_PROXY. If all endpoints bypass the
// proxy, so do the addresses that the command or a Go client learns from the cluster, such as the leader's.
//
// # The watchdog
//
// lock, once and cron start a second process, the watchdog. It terminates your command and its descendants if
// the lock is not renewed, also if you kill raftlock or suspend it with Ctrl-Z.
//
// `task &`, nohup and `tee >(xz)` leave processes running, which raftlock terminates after --linger. lock still
// exits with your command's code, but once and cron report a failure. They do not repeat the command. If that work
// matters, raise --linger, or wait for its process ID in the script. Otherwise, end it in the script. A plain wait does not
// cover >(…) inside a pipeline, and hangs after `exec > >(…)`.
//
// raftlock terminates those processes immediately if it loses the lock, or if it gets SIGHUP, SIGINT, SIGQUIT
// or SIGTERM. It does the same if a signal kills the command. cron first allows for --drain, and after that
// repeats the run. Other signals are passed on, and raftlock does not check how those processes exit.
//
// Finally, raftlock waits up to 5 s for the release, and prints a warning if the release fails.
//
// In these cases the command can outlive its lock, and only RAFTLOCK_TOKEN protects your data:
//
//   - Somebody releases the lock by force. raftlock only notices at its next renewal.
//   - The machine or container is suspended.
//   - raftlock and the watchdog are both killed or stopped.
//   - /proc, which they use to find descendants, is unreadable, is slow or hides processes.
//   - A process runs as another user (sudo), hangs in the kernel, or keeps creating process groups.
//   - raftlock is killed, and an orphan that began since the last renewal has left its process group and reset
//     `ulimit -m`. The watchdog marks descendants with that limit, which Linux does not enforce.
//   - The command starts a daemon, in a session of its own, and then exits undisturbed with all its other
//     processes. After any other end, daemons are terminated too.
//   - The command starts work on another machine or in another container.
//
// In scripts:
//
//   - If you nest `raftlock lock`, keep the inner --kill-after below half the outer --ttl. The command can get
//     SIGTERM from both.
//   - Do not `exec raftlock` in a shell that has background jobs. raftlock can mistake their children for those
//     of its command, and terminate them. Note that `bash -c` may exec its last command implicitly.
//   - If the cluster does not answer, raftlock exits with 69, up to 3 s after --wait has expired.
//   - Under once, a command that stops halfway must not exit with 0, or the job counts as done. If once cannot
//     record a success, it prints a warning and still exits with 0. The job may then run again.
//
// The supervisor's documentation (cmd/raftlock/internal/supervise/doc.go) covers terminals, job control and
// rarer cases.
//
// # JSON
//
//   - get, ls, watch: get prints one lock, ls an array, and watch one lock per line. A lock has the keys lock,
//     held, owner, token, metadata, acquired_at, modified_at, held_seconds and left_seconds. waiters and
//     holders are counts. get lists the holders in shares, and with --waiters the waiters in queue. instance
//     names the owner's instance, and get adds the lock's [history].
//   - jobs: An array. Each job has name, schedule and overdue_seconds. Where they apply, it also has next,
//     running_on, running_seconds, skipped, last_skipped, other_schedule, run_twice_by_a_client, last_success,
//     last_duration_seconds, last_failure, last_error, failures_in_a_row, gave_up, paused, paused_seconds,
//     run_requested, ahead_seconds and history.
//   - `status --cluster`: An object with healthy, leader, voters, failure_tolerance, problems and instances. It
//     is safe to stop a voter only if failure_tolerance is at least 1. A failing arbiter, and a voter that is
//     shutting down, also count as problems, so the command exits with 1.
//   - check: An object with verdict (kept, violated, or thin if the history is inconclusive), operations,
//     compared, broken and violations.
//
// # Warnings
//
//   - `terminated processes that the command left running`: Your command exited before its background
//     processes, so their output may be incomplete. [Wait for them, or raise --linger].
//   - `the lock … could not be released`: The lock expires with its TTL. Run `raftlock status` to find out why
//     the release failed.
//   - `the outer raftlock command removed RAFTLOCK_SECRET`: A command under a lock does not inherit the secret.
//     Use RAFTLOCK_SECRET_FILE, or give it a client certificate. If it calls another cluster without TLS, pass
//     --insecure.
//   - `the previous credentials are still in use`: A changed secret or certificate file is missing or damaged.
//     Fix the file; no restart is needed.
//   - `the connection goes through the proxy in HTTPS_PROXY`: Add the hosts of --endpoints to NO_PROXY.
//
// These come only from serve, which drops log lines and keeps working if the reader of its standard error
// blocks:
//
//   - `cannot report readiness to systemd`: The member serves, but a unit with Type=notify will time out. Make
//     the socket accessible, or unset NOTIFY_SOCKET.
//   - `--policy is required to serve clients at …`: [Write a policy], or pass --no-policy.
//   - `every client may add and remove members`: [Write a policy], or pass --allow-member-changes=false.
//
// The status port of serve answers only callers on the same machine, unless it has TLS or you set --insecure.
// With a secret or TLS, its callers need a client certificate, and with a policy an entry in it.
//
// [docs/reference/command.md]: https://github.com/raftlock/raftlock/blob/main/docs/reference/command.md
// [a secret of your own]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#set-your-own-secret
// [certificates]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#start-the-members
// [history]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#history
// [Wait for them, or raise --linger]: https://github.com/raftlock/raftlock/blob/main/docs/reference/command.md#the-watchdog
// [Write a policy]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#write-a-policy
package main
