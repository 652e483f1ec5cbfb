package main

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
)

func cronCommand() *cobra.Command {
	c := &lockrun.Cron{}
	cmd := &cobra.Command{
		Use:   "cron NAME EXPRESSION [flags] -- COMMAND [ARG...]",
		Short: "Run a command on a schedule, on one of several machines",
		Long: `Runs COMMAND on a schedule. Keep the same command line running on several machines: at
each due time, one of them runs COMMAND. EXPRESSION has the five fields of a crontab, six
with --seconds, or is a shorthand such as "@hourly" or "@every 5m". A new job waits
for its first due time. This command requires Linux.

COMMAND runs under the lock NAME, as in raftlock lock, with the due time in RAFTLOCK_DUE
(RFC 3339). If it exits with a code other than 0, it is retried until the next run is due.
If it exits with 0, but leaves processes running beyond --linger, the run fails without a retry.
Use --max-attempts or --permanent-exit-code to give up sooner. COMMAND can run twice for
one due time: if its machine dies, another machine repeats the run. Use raftlock job
to trigger, pause or resume the job.

raftlock cron keeps running through cluster outages. It shuts down on SIGTERM, SIGINT,
SIGHUP or SIGQUIT, and gives a running COMMAND up to --drain to finish. After that, COMMAND
gets SIGTERM, and the processes that outlive it are told to stop, too. raftlock keeps the lock
until all have ended, and another machine then repeats the run. It kills them only if you
pass --kill-after, if you send another signal after --drain, or if the lock is lost.

Exit codes:

  0    shut down by a signal other than SIGINT
  1    the cluster's policy denies the job
  64   a flag, an argument or EXPRESSION is invalid
  69   the cluster was replaced by a new one; restart raftlock cron
  126  COMMAND cannot be executed
  127  COMMAND was not found
  130  shut down by SIGINT`,
		Example: `  raftlock cron report "0 2 * * *" --time-zone Europe/Berlin --max-hold 1h --drain 10m -- ./report`,
		Args:    c.Arguments,
		RunE:    c.Run,
	}
	c.Register(cmd)
	return cmd
}
