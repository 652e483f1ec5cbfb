package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/schedule"
)

func jobCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "job",
		Short: "Run, pause, resume or delete a scheduled job, or show its history",
		Long: `Manages one job of raftlock cron or package schedule. Use raftlock jobs to list them all.
The exit code is 1 if the job is unknown. If the cluster has a policy, you need the
permissions "lock" and "look" for NAME*.`,
		Example: `  raftlock job history report
  raftlock job run report --wait
  raftlock job next "0 2 L * *"`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(jobRunCommand(), jobHistoryCommand(), jobNextCommand(),
		jobAction("pause", "Pause a job", `Prevents scheduled runs and retries from starting. A run in progress finishes, and
raftlock job run still works. The job stays paused across restarts and deployments.`, changeJob(schedule.Pause, "paused")),
		jobResumeCommand(),
		jobAction("delete", "Remove a retired job", `Deletes a job's record, history and paused state. It exits with 75 if the job is running.
With a policy, deleting records that another identity wrote requires the permission "force".

An instance that still schedules the job registers it again, and may repeat its last due time.`,
			changeJob(schedule.Delete, "deleted; instances that are still running will register it again, and may repeat its last due time")))
	return cmd
}

// jobFunc is what a command does with one job.
type jobFunc func(ctx context.Context, out io.Writer, locks client.RaftLockClient, name string) error

func jobAction(verb, short, long string, act jobFunc) *cobra.Command {
	var conn connect.Flags
	cmd := &cobra.Command{
		Use: verb + " NAME", Short: short, Long: long, Example: "  raftlock job " + verb + " report", Args: flags.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			locks, err := conn.Dial()
			if err != nil {
				return err
			}
			return errors.Join(explainJob(args[0], act(cmd.Context(), cmd.OutOrStdout(), locks, args[0])), locks.Close())
		},
	}
	conn.Register(cmd)
	conn.RegisterLocal(cmd)
	conn.RegisterTimeout(cmd)
	return cmd
}

func explainJob(name string, err error) error {
	switch {
	case errors.Is(err, schedule.ErrUnknownJob):
		return fmt.Errorf("there is no job %q, or you lack permission to see it: run `raftlock jobs` for a list", name)
	case errors.Is(err, schedule.ErrRunning):
		return exit.New(exit.NotAcquired, fmt.Errorf("the job %q is running: try again after the run", name))
	case errors.Is(err, schedule.ErrRunFailed):
		return errors.New(view.Harmless(err.Error()))
	case errors.Is(err, client.ErrInvalidArgument):
		return exit.Misuse("%s", connect.Reason(err))
	}
	return connect.Explain(err)
}

func changeJob(change func(context.Context, client.RaftLockClient, string) error, done string) jobFunc {
	return func(ctx context.Context, out io.Writer, locks client.RaftLockClient, name string) error {
		if err := change(ctx, locks, name); err != nil {
			return err
		}
		_, err := fmt.Fprintf(out, "the job %q is %s\n", name, done)
		return err
	}
}

func jobResumeCommand() *cobra.Command {
	var skip bool
	cmd := jobAction("resume", "Resume a paused job", `Resumes a paused job. The job's catch-up setting decides which missed due times run.
With --skip-missed, none of them runs. After a restore, use that during the recovery pause.`,
		func(ctx context.Context, out io.Writer, locks client.RaftLockClient, name string) error {
			if skip {
				return changeJob(schedule.SkipMissed, "resumed, and skips all due times up to now")(ctx, out, locks, name)
			}
			return changeJob(schedule.Resume, "resumed")(ctx, out, locks, name)
		})
	cmd.Flags().BoolVar(&skip, "skip-missed", false, "skip all due times up to now, and their retries; the job need not be paused")
	return cmd
}

func jobRunCommand() *cobra.Command {
	var r manualRun
	cmd := jobAction("run", "Run a job now", `Requests a manual run. One instance starts it under the job's lock: within 5s if the job is
idle or paused, and otherwise after the current run. A manual run is not retried, and does
not change the schedule. A newer request replaces one that has not started.`, r.run)
	cmd.Example += "\n  raftlock job run report --due 2026-03-01T02:00:00+01:00 --wait"
	cmd.Flags().StringVar(&r.due, "due", "", "the past due `time` to repeat, in RFC 3339; default: now")
	cmd.Flags().BoolVar(&r.wait, "wait", false, "wait for the run, even while no instance is up; exit with 0 if it succeeds, otherwise with 1")
	return cmd
}

type manualRun struct {
	due  string
	wait bool
}

func (r *manualRun) run(ctx context.Context, out io.Writer, locks client.RaftLockClient, name string) error {
	due, err := time.Parse(time.RFC3339, r.due)
	if err != nil && r.due != "" {
		return fmt.Errorf("%w: --due %q must be a time with its zone, such as 2026-03-01T02:00:00+01:00", client.ErrInvalidArgument, r.due)
	}
	request, err := schedule.Trigger(ctx, locks, name, due)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(out, "requested a run of the job %q\n", name); err != nil || !r.wait {
		return err
	}
	if err := request.Wait(ctx); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "the run has succeeded")
	return err
}

func jobHistoryCommand() *cobra.Command {
	var asJSON bool
	cmd := jobAction("history", "Show the last ten attempts of a job", `Shows the last ten attempts, newest first. Times are in this machine's time zone.
You can pass a due time to raftlock job run --due.`,
		func(ctx context.Context, out io.Writer, locks client.RaftLockClient, name string) error {
			jobs, err := jobrecord.List(ctx, locks, name)
			if len(jobs) != 1 || jobs[0].Name != name {
				return cmp.Or(err, schedule.ErrUnknownJob)
			}
			attempts := append([]jobrecord.Attempt{}, jobs[0].WithHistory().History...)
			if asJSON {
				return view.PrintJSON(out, attempts)
			}
			return view.Table(out, historyRows(attempts))
		})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

func historyRows(attempts []jobrecord.Attempt) [][]string {
	rows := [][]string{{"DUE", "STARTED", "INSTANCE", "DURATION", "RESULT", "ERROR"}}
	for _, a := range attempts {
		took, result := (time.Duration(a.Millis) * time.Millisecond).String(), strings.ReplaceAll(string(a.Result), "_", " ")
		if a.Result == jobrecord.ResultRunning || a.Result == jobrecord.ResultInterrupted && !a.WasStopped() {
			took = "-"
		}
		if a.Request != "" {
			result += " (manual)"
		}
		rows = append(rows, []string{a.Due.Local().Format(time.RFC3339), zonedTime(a.Started), a.Instance, took, result, view.OrDash(a.Error)})
	}
	return rows
}

func jobNextCommand() *cobra.Command {
	var reading lockrun.ExpressionFlags
	var count int
	cmd := &cobra.Command{
		Use:     "next EXPRESSION",
		Short:   "Show the next due times of a cron expression",
		Long:    "Shows the next due times in the expression's time zone. It needs no cluster.\nPut EXPRESSION in quotes.",
		Example: `  raftlock job next "0 9 * * MON#1" --time-zone Europe/Berlin`,
		Args:    flags.Exactly("EXPRESSION"),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := reading.Options(cmd, args[0])
			if err != nil {
				return err
			}
			times, err := schedule.Next(args[0], time.Now(), count, opts...)
			if err != nil {
				return exit.Misuse("%v", err)
			}
			var rows [][]string
			for _, due := range times {
				rows = append(rows, []string{due.Format(time.RFC3339), due.Format("Mon MST")})
			}
			return view.Table(cmd.OutOrStdout(), rows)
		},
	}
	reading.Register(cmd)
	cmd.Flags().IntVar(&count, "count", 5, "the `number` of times to show")
	return cmd
}
