package main

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
)

func onceCommand() *cobra.Command {
	o := &lockrun.Once{}
	cmd := &cobra.Command{
		Use:   "once NAME --every PERIOD [flags] -- COMMAND [ARG...]",
		Short: "Run a scheduled job on one machine",
		Long: `Put the same line into the crontab of several machines. One of them runs COMMAND.
The others wait for it, and run COMMAND only if it fails or its machine dies.
Give --wait: without it, a few seconds of outage at the start skip the run.

After a success, COMMAND does not run again for --every, counted from its start.
Choose that clearly shorter than the schedule: 20h for a nightly job, 50m for an
hourly one. --every must also be longer than the job, or a waiting machine may repeat
it. A new --every counts only from the next run. To run the job again sooner:
raftlock release NAME:done --force

COMMAND has succeeded if it exits with 0, and neither it nor a process that it left
running was told to end by a signal to raftlock. It runs at least once, not exactly
once: if its machine dies right after it, it runs again.

COMMAND runs under the lock NAME, as in raftlock lock. Exit codes:

  0    the job is done, here or elsewhere; nothing is printed
  75   not run: another machine runs it (--try), or --wait was over
  the others are those of raftlock lock`,
		Example: `  raftlock once nightly-report --every 20h --wait 3h -- /opt/report.sh`,
		Args:    o.Arguments,
		RunE:    o.Run,
	}
	o.Register(cmd)
	return cmd
}
