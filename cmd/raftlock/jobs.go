package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

func jobsCommand() *cobra.Command {
	l := &jobListing{}
	cmd := &cobra.Command{
		Use:   "jobs [PATTERN]",
		Short: "List scheduled jobs",
		Long: `Lists the jobs of raftlock cron and package schedule, sorted by name. Times are shown in
this machine's time zone. PATTERN works as in raftlock ls.

A job is overdue if a due time has passed and no run has succeeded since. It is not overdue
while it is paused, or while a run that has not failed goes on and the next is not yet due.
A run that a shutdown has moved to another instance has not failed.
SKIPPED counts the due times that were never started, whatever the reason.
Use raftlock job to manage a single job or to see its history.`,
		Example: `  raftlock jobs
  raftlock jobs 'report-*' --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: l.run,
	}
	cmd.Flags().BoolVar(&l.json, "json", false, "print a JSON array")
	l.Register(cmd)
	l.RegisterLocal(cmd)
	l.RegisterTimeout(cmd)
	return cmd
}

type jobListing struct {
	connect.Flags
	json bool
}

func (l *jobListing) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := l.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	pattern := "*"
	if len(args) == 1 && args[0] != "" {
		pattern = args[0]
	}
	jobs, err := jobrecord.List(cmd.Context(), locks, pattern)
	switch {
	case err != nil:
		return connect.Explain(err)
	case l.json:
		for i := range jobs {
			jobs[i] = jobs[i].WithHistory()
		}
		return view.PrintJSON(cmd.OutOrStdout(), jobs)
	case len(jobs) == 0:
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "no jobs")
		return err
	}
	rows := [][]string{{"JOB", "SCHEDULE", "RUNNING ON", "NEXT", "OVERDUE", "SKIPPED", "LAST SUCCESS", "LAST ERROR"}}
	for _, job := range jobs {
		rows = append(rows, jobRow(job))
	}
	return view.Table(cmd.OutOrStdout(), rows)
}

func jobRow(job jobrecord.Status) []string {
	next, overdue, failure := zonedTime(job.Next), "-", zonedTime(job.LastFailure)
	if job.Paused {
		next = "paused"
	}
	if job.Requested {
		next += " (a run is requested)"
	}
	if job.Ahead > 0 {
		next += " (the record is " + view.Span(job.Ahead) + " in the future)"
	}
	if job.Overdue > 0 {
		overdue = view.Span(job.Overdue)
	}
	if job.LastError != "" {
		failure += " " + job.LastError
	}
	if !job.GaveUp.IsZero() {
		failure += " (gave up " + zonedTime(job.GaveUp) + ")"
	}
	schedule, skipped := job.Schedule, "-"
	if job.OtherSchedule != "" {
		schedule += " (two jobs? it alternates with " + job.OtherSchedule + ")"
	}
	if job.Doubled {
		schedule += " (one client runs it twice)"
	}
	if job.Skipped > 0 {
		skipped = fmt.Sprintf("%d (last %s)", job.Skipped, zonedTime(job.LastSkipped))
	}
	runner := "-"
	if job.Attempt > 0 {
		runner = fmt.Sprintf("%s (attempt %d, for %s)", job.RunningOn, job.Attempt, view.Span(job.RunningFor))
	} else if job.RunningOn != "" {
		runner = job.RunningOn + " (for " + view.Span(job.RunningFor) + ")"
	}
	return []string{job.Name, schedule, runner, next, overdue, skipped, zonedTime(job.LastSuccess), failure}
}

// zonedTime names this machine's zone, because a job's schedule may have another.
func zonedTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime + " MST")
}
