package main

import (
	"fmt"

	"github.com/raftlock/raftlock/internal/adapter/recovery"
)

// dueJobs lists the jobs that may repeat work which the old cluster did after the backup.
func dueJobs(report *recovery.Report) (text string) {
	list := func(heading string, names []string) {
		if len(names) > 0 {
			text += "WARNING: " + heading + "\n"
		}
		for _, name := range names {
			text += fmt.Sprintf("  %q\n", name)
		}
	}
	list("these jobs are due, and may have run since the backup. They run when the recovery pause ends, unless their catch-up rule is none.\n"+
		"To prevent that, run `raftlock job resume --skip-missed NAME` during the recovery pause:", report.DueJobs.Missed)
	list("these jobs have a request for a manual run, which starts when the recovery pause ends:", report.DueJobs.Requested)
	return text
}
