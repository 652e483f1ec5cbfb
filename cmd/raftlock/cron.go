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
		Long: `Keep the same line running on several machines. At each due time, one of them runs
COMMAND. EXPRESSION has the five fields of a crontab, or is a word such as "@hourly"
or "@every 5m". A new job runs nothing before its first due time.

COMMAND runs under the lock NAME, as in raftlock lock. It gets its due time in
RAFTLOCK_DUE (RFC 3339). Unless it exits with 0, it is retried until the next run is
due, or --max-attempts or --permanent-exit-code gives it up. It runs at least once,
not exactly once: if its machine dies, another repeats it. raftlock job steers it.

raftlock cron outlasts outages. SIGTERM, SIGINT, SIGHUP and SIGQUIT end it. A running
COMMAND has the time of --drain to finish. Then it gets SIGTERM, and SIGKILL after
--kill-after, and another machine repeats that run.

Exit codes:

  0    ended by a signal; 130 after SIGINT
  1    the cluster's policy refuses the job
  64   a flag, an argument or EXPRESSION is wrong
  126  COMMAND cannot be executed
  127  COMMAND was not found`,
		Example: `  raftlock cron report "0 2 * * *" --time-zone Europe/Berlin --max-hold 1h --drain 10m -- ./report`,
		Args:    c.Arguments,
		RunE:    c.Run,
	}
	c.Register(cmd)
	return cmd
}
