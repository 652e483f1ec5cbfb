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
		Long: `Runs COMMAND on only one of several machines. Put the same line into each machine's crontab.
One machine runs COMMAND. The others wait, and take over if COMMAND fails or that machine
dies. They give up after --every, when the next call takes their place. If the cluster is
unavailable, they wait for 10 minutes, or for --every if that is shorter. --wait and --try
replace both limits. This command requires Linux.

--every is the schedule's interval, such as 24h for a nightly job: a success suppresses
further runs for nine tenths of it, counted from the start of that raftlock once. The last
tenth allows for the jitter of timers. The period must be longer than the job, or a
waiting machine may repeat it. A changed --every applies from the next run on. To run the
job again sooner, use: raftlock release NAME:done --force

Give each job its own NAME: a success suppresses all calls with that name. A call that is
skipped for a success with another --every prints a warning. To keep two jobs from running
at the same time, give both --and with the name of a common lock.

The job is done if COMMAND exits with 0, and raftlock gets no signal to terminate before the
processes that it left running have ended. They are terminated after --linger. A SIGHUP that
COMMAND outlives by 5s is a reload, and no such signal. COMMAND runs at least once, not exactly
once: if its machine dies before the success is recorded, it runs again.

COMMAND runs under the lock NAME. The exit codes are those of raftlock lock, except:

  0    the job is done, here or on another machine
  1    also: processes that COMMAND left running were terminated; the job counts as done
  75   not run: another machine is running it, and you passed --try, or the wait has expired`,
		Example: `  raftlock once nightly-report --every 24h -- /opt/report.sh`,
		Args:    o.Arguments,
		RunE:    o.Run,
	}
	o.Register(cmd)
	return cmd
}
